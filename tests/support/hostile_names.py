"""Znodes whose names and data would break a page that doesn't escape them."""

HOSTILE_ZNODES = {
    "/apps/shop/prices (draft 2%).csv": b"sku,price\nA-1,9.90\nA-2,19.90\n",
    "/apps/shop/<script>alert(1)</script>": b"<img src=x onerror=alert(1)>",
}
