"""The clocks of a page in a browser."""

STOP_CLOCKS = """(() => {
    const [steady, wall] = [performance.now(), Date.now()];
    performance.now = () => steady;
    Date.now = () => wall;
})()"""
"""Stops the time of a page, but not its timers. If the machine is slow, the page then stays live on its websocket."""
START_CLOCKS = """(() => {
    delete performance.now;
    Date.now = () => new Date().getTime();
})()"""
