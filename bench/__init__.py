"""Throughput and latency benchmarks, of Warren alone or against RabbitMQ. See docs/performance.md."""
