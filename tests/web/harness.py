"""Starts pbft and headless Chromium, and drives the page as a user would."""

import contextlib
import json
import os
import shutil
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any, TypeVar

from selenium import webdriver
from selenium.webdriver.chrome.service import Service
from selenium.webdriver.common.by import By
from selenium.webdriver.remote.webelement import WebElement
from selenium.webdriver.support.select import Select

T = TypeVar("T")

# Seconds to wait for anything.
TIMEOUT = 60.0
LAPTOP = (1366, 768)
PHONE = (390, 844)
# Children inherit no proxy and no PBFT_ setting, so they reach only the servers that are named to them.
ENVIRONMENT = {"PATH": os.environ["PATH"], "LANG": "C.UTF-8"}


class Failure(Exception):
    """A check did not hold."""


def expect(holds: object, message: str) -> None:
    if not holds:
        raise Failure(message)


def expect_equal(what: str, found: object, expected: object) -> None:
    expect(found == expected, f"{what}: expected {expected!r}, found {found!r}")


def wait_until(what: str, probe: Callable[[], T | None]) -> T:
    """Returns the first true result of `probe`."""
    deadline = time.monotonic() + TIMEOUT
    while not (result := probe()):
        expect(time.monotonic() < deadline, f"timed out waiting for {what}")
        time.sleep(0.1)
    return result


def wait_equal(what: str, probe: Callable[[], object], expected: object) -> None:
    try:
        wait_until(what, lambda: probe() == expected)
    except Failure:
        expect_equal(what, probe(), expected)


def pbft(*arguments: str | Path) -> subprocess.CompletedProcess[str]:
    return subprocess.run(["pbft", *arguments], env=ENVIRONMENT, capture_output=True, text=True, timeout=TIMEOUT, check=False)


@contextlib.contextmanager
def serve(*arguments: str | Path) -> Iterator[dict[str, Any]]:
    """Runs a pbft command until the block ends, and yields its ready event."""
    with tempfile.NamedTemporaryFile("w") as output, open(output.name) as lines:
        process = subprocess.Popen(["pbft", *arguments, "-o", "json"], env=ENVIRONMENT, stdout=output)

        def ready() -> dict[str, Any] | None:
            lines.seek(0)
            text = lines.read()
            expect(process.poll() is None, f"pbft {arguments[0]} exited: {text}")
            with contextlib.suppress(json.JSONDecodeError):
                return json.JSONDecoder().raw_decode(text)[0]
            return None

        try:
            yield wait_until(f"pbft {arguments[0]} to start", ready)
        finally:
            process.terminate()
            process.wait(TIMEOUT)


@dataclass
class Devnet:
    url: str
    home: Path


@contextlib.contextmanager
def devnet(replicas: int) -> Iterator[Devnet]:
    with tempfile.TemporaryDirectory(prefix="pbft-web-") as folder:
        home = Path(folder) / "net"
        options = ["--replicas", str(replicas), "--base-port", "0", "--web", "--web-listen", "127.0.0.1:0"]
        if replicas > 7:
            options += ["--profile", "wan"]  # With its longer timeouts, a busy machine causes no view changes.
        with serve("devnet", "--home", home, *options) as ready:
            yield Devnet(ready["web"], home)


class Page:
    """The live view in a browser. Elements are named by CSS selectors."""

    def __init__(self, driver: webdriver.Chrome, downloads: Path, screenshots: Path) -> None:
        self.driver = driver
        self.downloads = downloads
        self.screenshots = screenshots

    def visit(self, url: str) -> None:
        self.driver.get("about:blank")
        self.console_errors()
        self.driver.get(url)

    def open(self, url: str) -> None:
        self.visit(url)
        self.wait_text("#connection", "● Connected")

    def resize(self, width: int, height: int) -> None:
        metrics = {"width": width, "height": height, "deviceScaleFactor": 1, "mobile": False}
        self.driver.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", metrics)

    def prefer(self, scheme: str = "light", motion: str = "no-preference") -> None:
        features = [{"name": "prefers-color-scheme", "value": scheme}, {"name": "prefers-reduced-motion", "value": motion}]
        self.driver.execute_cdp_cmd("Emulation.setEmulatedMedia", {"features": features})

    def evaluate(self, expression: str, *arguments: object) -> Any:
        return self.driver.execute_script(f"return {expression}", *arguments)

    def find(self, selector: str) -> WebElement:
        return self.driver.find_element(By.CSS_SELECTOR, selector)

    def texts(self, selector: str) -> list[str]:
        return self.evaluate("[...document.querySelectorAll(arguments[0])].map((element) => element.textContent)", selector)

    def text(self, selector: str) -> str:
        return "".join(self.texts(selector))

    def wait_text(self, selector: str, expected: str) -> None:
        wait_equal(selector, lambda: self.text(selector), expected)

    def visible(self, selector: str) -> bool:
        return self.find(selector).is_displayed()

    def covered(self, selector: str) -> list[str]:
        """Waits for scrolling to end, and returns the IDs of the elements whose top edge is hidden or outside the window."""
        script = """(async () => {
            for (let before = null; before !== scrollY; await new Promise((done) => setTimeout(done, 300))) before = scrollY;
            const isCovered = (element) => {
                const { left, width, top } = element.getBoundingClientRect();
                return document.elementFromPoint(left + width / 2, top + 1) !== element;
            };
            return [...document.querySelectorAll(arguments[0])].filter(isCovered).map((element) => element.id);
        })()"""
        return self.evaluate(script, selector)

    def click(self, selector: str) -> None:
        element = self.find(selector)
        wait_until(f"{selector} to be enabled", lambda: element.get_attribute("aria-disabled") is None)
        self.evaluate("arguments[0].scrollIntoView({block: 'center', behavior: 'instant'})", element)
        element.click()

    def choose(self, selector: str, value: object) -> None:
        Select(self.find(selector)).select_by_value(str(value))

    def fill(self, selector: str, text: str) -> None:
        self.find(selector).clear()
        self.find(selector).send_keys(text)

    def command(self, button: str) -> str:
        """Presses a control, and returns its result, which must be a success."""
        self.click(button)
        wait_until(f"the result of {button}", lambda: self.find("#result").get_attribute("aria-busy") == "false")
        result = self.text("#result")
        expect(result.startswith("✓"), f"{button}: {result}")
        return result

    def arrows(self, kind: str, qualifier: str = ":not(.lost)") -> int:
        return len(self.texts(f'.arrow[data-kind="{kind}"]:not([display], .in-flight){qualifier}'))

    def tallies(self, kind: str) -> list[str]:
        return self.texts(f'.tally[data-kind="{kind}"]:not([display])')

    def console_errors(self) -> list[str]:
        """Returns the errors and warnings since the last call."""
        return [entry["message"] for entry in self.driver.get_log("browser") if entry["level"] in ("SEVERE", "WARNING")]

    def expect_no_overflow(self) -> None:
        overflow = self.evaluate("document.documentElement.scrollWidth - document.documentElement.clientWidth")
        expect_equal("horizontal overflow", overflow, 0)

    def screenshot(self, name: str, whole: bool = False) -> None:
        size = self.evaluate("[innerWidth, innerHeight]")
        if whole:
            self.resize(size[0], self.evaluate("document.documentElement.scrollHeight"))
        self.evaluate("new Promise((done) => setTimeout(() => requestAnimationFrame(done), 100))")
        self.driver.save_screenshot(str(self.screenshots / f"{name}.png"))
        self.resize(*size)


@contextlib.contextmanager
def browser(screenshots: Path) -> Iterator[Page]:
    with tempfile.TemporaryDirectory(prefix="pbft-downloads-") as downloads:
        options = webdriver.ChromeOptions()
        options.binary_location = shutil.which("chromium")
        for argument in ["--headless", "--disable-dev-shm-usage", "--no-proxy-server", "--hide-scrollbars"]:
            options.add_argument(argument)
        # The browser resolves no name, so it reaches only the servers on the loopback address.
        options.add_argument("--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1")
        if os.geteuid() == 0:
            options.add_argument("--no-sandbox")  # Chromium's sandbox does not run as root.
        options.add_experimental_option("prefs", {"download.default_directory": downloads})
        options.set_capability("goog:loggingPrefs", {"browser": "ALL"})
        driver = webdriver.Chrome(service=Service(shutil.which("chromedriver"), env=ENVIRONMENT), options=options)
        try:
            yield Page(driver, Path(downloads), screenshots)
        finally:
            driver.quit()
