"""Times each feature through each of its interfaces, beside what a user would pick instead."""
