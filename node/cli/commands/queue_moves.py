"""`warren queues move`: move a queue to another shard, and wait for it."""

import argparse
from itertools import chain

from node.cli.api_client import ApiClient
from node.cli.arguments import Commands, add_command, add_name_completer, count
from node.cli.http_client import RequestError, Unavailable
from node.cli.moves import describe_progress
from node.cli.output import Item, print_line, print_note
from node.cli.progress_line import ProgressLine

MOVE_CONTINUES_NOTE = "the move goes on: `warren nodes` shows it, and --cancel ends it"


def add_move(queues: Commands) -> None:
    parser = add_command(
        queues, "move", _move, "move a queue or a stream to another shard, with its messages",
        "warren queues move orders --with invoices", has_vhost=True, of="queue",
    )  # fmt: skip
    where = parser.add_mutually_exclusive_group()
    where.add_argument("--to-shard", type=count, metavar="N", help="to this shard (default: one with room)")
    add_name_completer(
        where.add_argument("--with", dest="beside", metavar="QUEUE", help="to the shard of this queue"),
        "queues",
    )
    where.add_argument("--cancel", action="store_true", help="end its move, and leave it where it is")
    parser.add_argument("--no-wait", action="store_true", help="return once the move has begun")


def _move(api: ApiClient, options: argparse.Namespace) -> None:
    path, name = ("queues", options.vhost or "/", options.queue, "move"), f"queue {options.queue}"
    if options.cancel:
        api.delete(*path)
        print_line(f"the move of {name} is cancelled")
        return
    state = api.post(*path, body={"shard": options.to_shard, "with": options.beside})
    if (move := state["move"]) is not None:
        print_line(f"{name} is moving from shard {move['from_shard']} to shard {move['to_shard']}")
        if options.no_wait:
            return
        state = _wait(api, path, state)
        if state["shard"] != move["to_shard"]:
            raise RequestError(f"{name} is in shard {state['shard']}: {_why_move_ended(move, state)}")
    print_line(f"{name} is in shard {state['shard']}")


def _wait(api: ApiClient, path: tuple[str, ...], begun: Item) -> Item:
    """Returns the first answer without a move to the same shard."""
    try:
        with ProgressLine() as line:
            for state in chain([begun], api.poll(*path, report=line.note)):
                if state["move"] is None or state["move"]["to_shard"] != begun["move"]["to_shard"]:
                    break
                line.update(describe_progress(state["move"]))
    except KeyboardInterrupt:
        print_note(MOVE_CONTINUES_NOTE)
        raise
    except Unavailable as error:
        raise RequestError(f"{error}; {MOVE_CONTINUES_NOTE}") from None
    return dict(state)


def _why_move_ended(move: Item, state: Item) -> str:
    if state["given_up"] and state["given_up"]["since_ms"] == move["since_ms"]:
        return f"its move was given up, because {state['given_up']['cause']}"
    if state["move"] or state["shard"] != move["from_shard"]:
        return "another move has replaced this one"
    return "its move was cancelled: see `warren audit` and `warren logs`"
