"""Measures the delay from an event to the screen, and the frame rate."""

import statistics
import time

from harness import Page, wait_until

PUTS = 20
SECONDS = 4

# Sends a put, and returns the milliseconds until the frame after the diagram shows its sequence number has been painted.
# This includes the time that the cluster takes to propose it.
DELAY = """new Promise((done) => {
    const title = document.getElementById("round-title");
    const value = (document.getElementById("value").value = arguments[0]);
    const began = performance.now();
    const observer = new MutationObserver(() => {
        if (!title.textContent.startsWith("#") || !title.textContent.endsWith(` = ${value}`)) return;
        observer.disconnect();
        requestAnimationFrame(() => setTimeout(() => done(performance.now() - began)));
    });
    observer.observe(title, {childList: true});
    document.getElementById("put").click();
})"""

# Returns the intervals between frames, in milliseconds.
FRAMES = """new Promise((done) => {
    const times = [];
    const frame = (time) => {
        times.push(time);
        if (time - times[0] < arguments[0] * 1000) requestAnimationFrame(frame);
        else done(times.slice(1).map((later, index) => later - times[index]));
    };
    requestAnimationFrame(frame);
})"""


def print_frames(what: str, intervals: list[float]) -> None:
    print(f"{what}: {1000 / statistics.mean(intervals):.1f} frames/s, longest frame {max(intervals):.0f} ms")


def measure(page: Page) -> None:
    page.command("#put")
    delays = []
    for index in range(PUTS):
        time.sleep(0.3)
        delays.append(page.evaluate(DELAY, f"measure-{index}"))
    print(f"put to screen: median {statistics.median(delays):.0f} ms, maximum {max(delays):.0f} ms, of {PUTS} puts")

    wait_until("the replies", lambda: page.arrows("reply"))
    page.click("#replay")
    print_frames("replay", page.evaluate(FRAMES, 2.8))
    page.command("#load")
    print_frames("under load", page.evaluate(FRAMES, SECONDS))
    page.command("#load")
