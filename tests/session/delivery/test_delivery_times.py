"""The times at which deliveries were sent."""

from node.session.delivery.delivery_times import SAMPLES_MAX, STEP_MS, DeliveryTimes


def test_time_of_the_oldest_delivery_is_exact_however_long_it_is_held() -> None:
    """The notes stay few, whatever else the client takes and acknowledges."""
    times = DeliveryTimes()
    for step in range(SAMPLES_MAX * 20):
        times.note(step * 10, step * STEP_MS, oldest_tag=min(step * 10, 55))
        assert times.of(min(step * 10, 55)) == min(step, 5) * STEP_MS
    assert len(times._samples) <= SAMPLES_MAX


def test_time_of_another_delivery_is_not_later_than_it_was_sent() -> None:
    times = DeliveryTimes()
    for step in range(SAMPLES_MAX * 3):
        times.note(step, step * STEP_MS, oldest_tag=0)
    assert all(times.of(tag) <= tag * STEP_MS for tag in range(SAMPLES_MAX * 3))
