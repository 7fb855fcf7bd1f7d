"""Help and navigation: the glossary, keyboard shortcuts, the "Go to" box and the About page."""
