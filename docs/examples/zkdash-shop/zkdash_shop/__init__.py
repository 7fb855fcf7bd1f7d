"""An example of plugins for zkdash. See docs/guides/plugins.md."""
