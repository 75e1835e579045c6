"""`warren queues keys --by`: the most frequent keys in a sample of a backlog."""

import argparse

from node.cli.api_client import ApiClient, without_unset
from node.cli.output import Item, format_count, print_note, show_json, show_list

_COLUMNS = {"KEY": "key", "SHARE": "share", "SAMPLED": "sampled", "ESTIMATE": "messages_estimated"}


def show_sample(api: ApiClient, options: argparse.Namespace) -> None:
    query = without_unset({"by": options.by, "size": options.sample, "count": options.count})
    sample = api.get("queues", options.vhost or "/", options.queue, "keys", "sample", **query)
    if options.json:
        show_json(sample)
        return
    keys = sample["keys"]
    if not keys and sample["messages_ready"]:
        print_note("none of the picked messages could be read: try again")
        return
    show_list([{**key, "share": f"{key['share']:.1%}"} for key in keys], _COLUMNS, of="ready messages")
    if keys:
        print_note(_describe_size(sample))
    if [key["key"] for key in keys] == [""] and sample["key_count"] == 1:
        names = ", ".join(sample["header_names"])
        print_note(
            f"none of them has {sample['by']}; "
            + (f"they have the headers {names}" if names else "try --by routing-key")
        )


def _describe_size(sample: Item) -> str:
    ready, listed = format_count(sample["messages_ready"], "ready message"), len(sample["keys"])
    keys = format_count(sample["key_count"], "key") + (
        f", {listed} listed" if listed < sample["key_count"] else ""
    )
    return f"sampled {sample['sampled']:,} of {ready}: {keys}"
