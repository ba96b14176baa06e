"""Random steps that go straight to a replica's machines, at a hundredth of what they would cost in a cluster."""
