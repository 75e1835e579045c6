"""The network of the Kubernetes: a bridge in the sandbox, and a network namespace for each machine."""

from dataclasses import dataclass

from integration.kubernetes.sandbox import Sandbox

MACHINES = {"m1": 1, "m2": 2, "m3": 3}


@dataclass(frozen=True, slots=True)
class Addresses:
    """Private addresses of one family. In `machine` and `pods`, {} is the number of a machine."""

    hub: str
    machine: str
    prefix_bits: int
    pods: str
    all_pods: str
    services: str
    iptables: str


IPV4 = Addresses(
    "10.200.0.1", "10.200.0.1{}", 24, "10.244.{}.0/24", "10.244.0.0/16", "10.96.0.0/16", "iptables"
)
IPV6 = Addresses(
    "fd00:200::1", "fd00:200::1{}", 64, "fd00:244:{}::/64", "fd00:244::/32", "fd00:96::/112", "ip6tables"
)


def in_url(address: str) -> str:
    return f"[{address}]" if ":" in address else address


def on(machine: str) -> tuple[str, ...]:
    """What stands before a command that shall use the network of a machine."""
    return "nsenter", f"--net=/run/netns/{machine}"


def connect(sandbox: Sandbox, addresses: Addresses) -> None:
    """Make the bridge, and join each machine to it, with routes to the pods of the others."""
    (sandbox.directory / "resolv.conf").write_text(f"nameserver {addresses.hub}\n")
    hub = [
        "mount --bind resolv.conf /etc/resolv.conf",
        *_settings(addresses, is_machine=False),
        "ip link add hub type bridge",
        f"ip address add {addresses.hub}/{addresses.prefix_bits} dev hub",
        # A bridge otherwise takes the lowest hardware address of its ports, which changes as they come.
        "ip link set hub address 02:00:00:00:00:01 up",
    ]
    for name in MACHINES:
        hub += [
            f"ip netns add {name}",
            f"ip link add {name} type veth peer name eth0 netns {name}",
            f"ip link set {name} master hub up",
        ]
    sandbox.run("bash", "-e", stdin="\n".join([*hub, *_routes(addresses, but=0)]))
    for name, number in MACHINES.items():
        machine = [
            *_settings(addresses, is_machine=True),
            f"ip address add {addresses.machine.format(number)}/{addresses.prefix_bits} dev eth0",
            "ip link set eth0 up",
            f"ip route add default via {addresses.hub}",
        ]
        sandbox.run(*on(name), "bash", "-e", stdin="\n".join([*machine, *_routes(addresses, but=number)]))


def _settings(addresses: Addresses, *, is_machine: bool) -> list[str]:
    """All of these belong to the network namespace."""
    values = {f"bridge/bridge-nf-call-{addresses.iptables}": int(is_machine)}
    # A client whose SYN goes to the address of a deleted pod gives up after a few seconds, as with a connect timeout.
    values["ipv4/tcp_syn_retries"] = 1
    if addresses is IPV6:
        values |= {"ipv6/conf/all/forwarding": int(is_machine), "ipv6/conf/default/accept_dad": 0}
        values |= {"ipv6/conf/eth0/accept_dad": 0} if is_machine else {}
    else:
        values |= {"ipv4/ip_forward": int(is_machine)}
    return ["ip link set lo up", *(f"echo {value} >/proc/sys/net/{name}" for name, value in values.items())]


def _routes(addresses: Addresses, *, but: int) -> list[str]:
    return [
        f"ip route add {addresses.pods.format(number)} via {addresses.machine.format(number)}"
        for number in MACHINES.values()
        if number != but
    ]
