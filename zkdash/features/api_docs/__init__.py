"""The description of the JSON API, as an OpenAPI document and as a page."""
