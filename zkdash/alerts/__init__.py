"""Turn events into incidents, and incidents into messages.

A state change takes four steps, which `service.py` connects:

1. `tracker.py` decides which incidents an event opens or resolves.
2. `processing.py` stores them in the event's own transaction, with a *notification* for each route that matches.
3. `planner.py` decides what each route should receive now, and `dispatcher.py` stores that as *deliveries*.
   `message.py` builds their JSON.
4. `sender.py` sends each delivery until the receiver accepts it.

After a start and after every change of the configuration, step 3 begins with `reconciliation.py`.

A notifier is one module in `notifiers/` that declares its type, its options and how to send. The configuration and
its reference find it automatically.
"""
