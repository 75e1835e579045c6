"""A soak test: hours of churn of queues, connections and consumers, to find leaks of memory and disk."""
