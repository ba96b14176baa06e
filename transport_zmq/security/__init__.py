"""Keys and the allow-list."""
