"""What counts as a command's progress."""

from rota.model.stall import CPU_STEP_S, StallDetector


def test_bytes_and_cpu_time_count_as_progress_but_being_alive_does_not() -> None:
    detector = StallDetector(100.0)
    assert detector.idle_s(101.0) == 1.0
    detector.observe(bytes_count=1, cpu_s=0.0, now=102.0)
    assert detector.idle_s(103.0) == 1.0
    detector.observe(bytes_count=1, cpu_s=CPU_STEP_S / 2, now=104.0)
    assert detector.idle_s(104.0) == 2.0
    detector.observe(bytes_count=1, cpu_s=CPU_STEP_S, now=105.0)
    assert detector.idle_s(105.0) == 0.0


def test_small_amounts_of_cpu_time_add_up() -> None:
    detector = StallDetector(0.0)
    for second in range(1, 11):
        detector.observe(bytes_count=0, cpu_s=second * CPU_STEP_S / 5, now=float(second))
    assert detector.idle_s(10.0) == 0.0


def test_progress_is_detected_after_an_exited_process_lowers_the_total() -> None:
    detector = StallDetector(0.0)
    detector.observe(bytes_count=0, cpu_s=50.0, now=1.0)
    detector.observe(bytes_count=0, cpu_s=0.0, now=2.0)
    assert detector.idle_s(2.0) == 1.0
    detector.observe(bytes_count=0, cpu_s=CPU_STEP_S, now=3.0)
    assert detector.idle_s(3.0) == 0.0


def test_each_sample_with_progress_is_counted():
    detector, moves = StallDetector(0.0), []
    for bytes_count in (0, 1, 1, 5):
        detector.observe(bytes_count=bytes_count, cpu_s=0.0, now=1.0)
        moves.append(detector.moves)
    assert moves == [0, 1, 1, 2]
