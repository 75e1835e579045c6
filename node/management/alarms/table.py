"""Every alarm that a node can raise, and how urgent it is.

An alarm's text ends with what to do, and doing that ends the alarm. tests/management/test_alarm_table.py holds each
row to a test of that, to the manual, and to the rules for Prometheus.
"""

from enum import StrEnum


class Severity(StrEnum):
    CRITICAL = "critical"  # clients or data suffer now, or with the next failure
    WARNING = "warning"  # queues work
    INFO = "info"  # it ends by itself


ALARMS = {
    "waiting": Severity.CRITICAL,
    "no_leader": Severity.CRITICAL,
    "no_majority": Severity.CRITICAL,
    "cut_off": Severity.CRITICAL,
    "partition": Severity.CRITICAL,
    "nodes_down": Severity.CRITICAL,
    "move_stuck": Severity.WARNING,
    "few_replicas": Severity.WARNING,
    "placement": Severity.WARNING,
    "no_seeds": Severity.WARNING,
    "disk": Severity.CRITICAL,
    "peer_disk": Severity.CRITICAL,
    "memory": Severity.CRITICAL,
    "peer_memory": Severity.CRITICAL,
    "out_of_memory": Severity.CRITICAL,
    "slow_disk": Severity.CRITICAL,
    "peer_slow_disk": Severity.CRITICAL,
    "starved": Severity.CRITICAL,
    "peer_starved": Severity.CRITICAL,
    "descriptors": Severity.CRITICAL,
    "healing": Severity.CRITICAL,
    "damaged_messages": Severity.CRITICAL,
    "damaged_store": Severity.CRITICAL,
    "scrub": Severity.WARNING,
    "lost_messages": Severity.CRITICAL,
    "replicas_differ": Severity.CRITICAL,
    "clock": Severity.CRITICAL,
    "time": Severity.INFO,
    "certificate": Severity.CRITICAL,
    "internal_error": Severity.WARNING,
    "link_stalled": Severity.WARNING,
    "dedup_window": Severity.WARNING,
    "standby_behind": Severity.WARNING,
    "standby_stopped": Severity.CRITICAL,
    "retired": Severity.WARNING,
}
