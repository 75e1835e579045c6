"""What a copy has taken of its target's memory is not demanded again."""

from node.broker.queues.moves.footprint import MESSAGE_TO_TABLE_BYTES_RATIO, Footprint


def test_demand_falls_as_the_table_of_places_grows():
    queue = Footprint(state_bytes=5_000, index_bytes=4_000, message_bytes=100 * MESSAGE_TO_TABLE_BYTES_RATIO)
    demands = [
        queue.memory_needed_bytes(state_bytes=0, message_bytes=n * MESSAGE_TO_TABLE_BYTES_RATIO)
        for n in (0, 50, 100, 200)
    ]
    assert demands == [13_100, 11_050, 9_000, 9_000]
