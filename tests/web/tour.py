"""The guided tour from start to end, with the effect of each step."""

import re

from harness import Devnet, Page, expect, expect_equal, pbft, wait_equal, wait_until


def advance(page: Page, title: str, button: str = "#tour-next") -> str:
    """Runs the next step and returns its explanation."""
    page.click(button)
    wait_until(f"the step {title!r}", lambda: page.find("#tour").get_attribute("data-status") != "working")
    text = page.text("#tour-text")
    expect_equal(
        f"the step that says {text!r}", (page.text("#tour-title"), page.find("#tour").get_attribute("data-status")), (title, "done")
    )
    expect_equal(f"the diagram's buttons that are covered in the step {title!r}", page.covered("#sequence > header button"), [])
    return text


def primary(page: Page) -> int:
    (name,) = page.texts('.replica[data-role="primary"] h3')
    return int(name.split()[1])


def normal_case(page: Page, n: int, f: int, quorum: int) -> None:
    text = advance(page, "Normal case: pre-prepare", "#tour-start")
    # The primaries may rotate while the page explains this round.
    proposer = int(text.split("The primary, replica ")[1].split(",")[0])
    wait_equal("pre-prepares", lambda: page.arrows("pre-prepare"), n - 2)
    expect("three phases of the PBFT paper" in text, text)
    wait_equal("the dead backup", lambda: page.texts(".replica.down h3"), [f"Replica {(proposer - 1) % n}"])
    expect_equal("prepares before their step", page.arrows("prepare"), 0)
    expect(re.fullmatch(r"#\d+ put tour = normal case", page.text("#round-title")), page.text("#round-title"))

    advance(page, "Normal case: prepare")
    wait_equal("prepared replicas", lambda: page.tallies("prepare"), [f"✓{quorum}/{quorum}"] * (n - 1))
    expect_equal("the proposer in the certificate", page.texts(".signers .proposer"), [str(proposer)])
    expect_equal("distinct signers", len(set(page.texts('.quorum[data-kind="prepare"] .signed'))), quorum)
    expect_equal("commits before their step", page.arrows("commit"), 0)

    advance(page, "Normal case: commit and reply")
    wait_equal("the client's replies", lambda: page.tallies("reply"), [f"✓{f + 1}/{f + 1}"])
    expect_equal("committed replicas", page.tallies("commit"), [f"✓{quorum}/{quorum}"] * (n - 1))
    expect_equal("fast commits without one backup", page.tallies("fast"), [])
    page.screenshot(f"tour-{n}-normal")


def fast_path(page: Page, n: int, f: int) -> None:
    text = advance(page, "Fast path: skipping the commit")
    expect("not in the PBFT paper" in text, text)
    expect_equal("dead replicas", page.texts(".replica.down h3"), [])
    wait_equal("the client's replies", lambda: page.tallies("reply"), [f"✓{f + 1}/{f + 1}"])
    page.screenshot(f"tour-{n}-fast-path")
    # Many replicas on few cores cannot all vote within the 2 ms for which a replica waits (R31).
    if n > 4 and "came too late" in text:
        expect(page.arrows("commit") > 0, "the commits that the tour mentions are not drawn")
        return
    expect("needed no commits" in text, text)
    expect_equal("prepares and commits", (page.arrows("prepare"), page.arrows("commit", "")), (n * (n - 1), 0))
    expect_equal("fast commits", page.tallies("fast"), [f"✓{n}/{n}"] * n)
    expect_equal("the column", page.text('.band[data-kind="commit"]'), "commit (skipped)")
    expect_equal("distinct signers", len(set(page.texts('.quorum[data-kind="fast"] .signed'))), n)
    expect_equal("the quorum of commits", page.texts('.quorum[data-kind="commit"]'), [])
    expect("✓ fast" in page.text('#rounds [aria-selected="true"]'), page.text("#rounds"))


def dead_primary(page: Page, n: int, quorum: int) -> None:
    dead = int(advance(page, "Dead primary").split()[1])
    expect_equal("the dead replica", page.texts(".replica.down h3"), [f"Replica {dead}"])
    expect_equal("the new primary", primary(page), (dead + 1) % n)
    expect(page.text("#round-title").startswith("Change to view "), page.text("#round-title"))
    expect(re.fullmatch(r"Replica \d asks for view \d+: .+", page.text("#round-text")), page.text("#round-text"))
    # Backups may forward the new-view, so a replica can get several.
    backups = set(range(n)) - {dead, primary(page)}
    wait_equal(
        "backups with the new-view",
        lambda: {to for to in backups if page.arrows("new-view", f'[data-to="{to}"]:not(.lost)')},
        backups,
    )
    expect_equal("the view-change quorum", len(page.texts('.quorum[data-kind="view-change"] .signed')), quorum)
    page.screenshot(f"tour-{n}-dead-primary")


def lying_primary(page: Page, net: Devnet, n: int) -> None:
    text = advance(page, "Lying primary")
    liar = int(text.split()[1])
    expect_equal("the accused", page.texts(".replica:has(.accused) h3"), [f"Replica {liar}"])
    wait_equal("the proposals in the diagram", lambda: set(page.texts(".arrow:not([display], .in-flight) .variant")), {"A", "B"})
    titles = [f"Pre-prepare {letter}, signed by replica {liar}" for letter in "AB"]
    expect_equal("the statements", page.texts(".proof:first-child .statement h3"), titles)
    expect_equal("the marked digests", len(set(page.texts(".proof:first-child mark"))), 2)

    page.screenshot(f"tour-{n}-lying-primary")

    page.evaluate("scrollBy(0, 100)")
    expect_equal("the diagram's buttons that are covered after scrolling", page.covered("#sequence > header button"), [])

    page.click(".proof button")
    file = wait_until("the download", lambda: next(page.downloads.glob("*.evidence"), None))
    verified = pbft("evidence", "verify", file, "--genesis", net.home / "genesis.toml")
    expect_equal(f"pbft evidence verify ({verified.stderr})", verified.returncode, 0)
    file.unlink()


def too_many_faults(page: Page, n: int, f: int, quorum: int) -> None:
    advance(page, "Too many faults")
    page.wait_text("#faults-title", f"{n - quorum + 1} faults exceed f = {f}.")
    expect(page.visible("#faults"), "the explanation is hidden")
    wait_equal("stalled prepares", lambda: page.tallies("prepare"), [f"{quorum - 1}/{quorum}"] * (quorum - 1))
    expect_equal("commits and replies", (page.arrows("commit", ""), page.arrows("reply")), (0, 0))
    page.screenshot(f"tour-{n}-too-many-faults")
    errors = page.console_errors()
    expect(len(errors) == 1 and "status of 503" in errors[0], f"the console should report only the failed put: {errors}")


def recovery(page: Page, net: Devnet, n: int, f: int) -> None:
    advance(page, "Recovery")
    wait_equal("the client's replies", lambda: page.tallies("reply"), [f"✓{f + 1}/{f + 1}"])
    wait_equal("healthy replicas", lambda: page.texts(".replica p:not(.accused)"), ["✓ Healthy"] * n)
    expect(not page.visible("#faults"), "the explanation is still shown")
    expect_equal("the stored value", pbft("get", "tour", "--home", net.home / "client-0").stdout.strip(), "recovered")
    page.click("#tour-next")
    expect(not page.visible("#tour"), "the tour is still open")


def whole_tour(page: Page, net: Devnet) -> None:
    n = len(page.texts(".replica"))
    f = (n - 1) // 3
    quorum = (n + f + 2) // 2
    normal_case(page, n, f, quorum)
    fast_path(page, n, f)
    dead_primary(page, n, quorum)
    lying_primary(page, net, n)
    too_many_faults(page, n, f, quorum)
    recovery(page, net, n, f)
