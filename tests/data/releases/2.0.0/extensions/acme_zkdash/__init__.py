"""A company's plugins, as a package with entry points."""
