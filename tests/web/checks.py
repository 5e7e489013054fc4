"""Checks of the page other than the tour."""

import json

from selenium.webdriver import ActionChains
from selenium.webdriver.common.keys import Keys

from harness import LAPTOP, PHONE, Devnet, Page, expect, expect_equal, pbft, serve, wait_equal, wait_until

MARKUP = "<img src=x onerror=alert(1)>"

# Builds a round of four replicas that replica 0 proposes in view 0, and returns replica 1's signers and the summary.
MADE_UP_ROUND = """(async ([hasFastPath, view, preparers, committers]) => {
    const modules = await Promise.all(["rounds", "quorums", "describe"].map((name) => import(`./${name}.js`)));
    const { roundsOf, quorumsAt, summaryOf } = Object.assign({}, ...modules);
    const send = (kind, view, senders, receivers = [0, 1, 2, 3]) =>
        senders.flatMap((from) => receivers.filter((to) => to !== from).map((to) => ({ kind, view, from, to })));
    const messages = [
        ...send("pre-prepare", 0, [0]),
        ...send("prepare", view, preparers),
        ...send("commit", view, committers),
        ...send("reply", view, [1], ["client"]),
    ].map((message, id) => ({ ...message, id, sent: id, received: id + 1, sequence: 1, digest: "d", fields: {} }));
    const round = roundsOf("sequence-1", messages, { n: 4, f: 1, quorum: 3, hasFastPath }).at(-1);
    return [quorumsAt(round, Infinity, 1).map(({ kind, signers }) => `${kind}:${signers.join("")}`).join(" "), summaryOf(round)];
})(arguments)"""

# Builds a change to view 1 from messages of these kinds, and returns its outcome, its tone, and whether the diagram follows it.
MADE_UP_VIEW_CHANGE = """(async (kinds) => {
    const modules = await Promise.all(["rounds", "describe"].map((name) => import(`./${name}.js`)));
    const { roundsOf, outcomeOf, isWorthFollowing } = Object.assign({}, ...modules);
    const messages = [...kinds]
        .flatMap((kind) => [1, 2, 3].map((from) => ({ kind, from, to: 0, view: 1, fields: {} })))
        .map((message, id) => ({ ...message, id, sent: id, received: id + 1 }));
    const [round] = roundsOf("view-1", messages, { n: 4, f: 1, quorum: 3, hasFastPath: true });
    const { text, tone } = outcomeOf(round);
    return [text, tone, isWorthFollowing(round)];
})(arguments)"""


def put(page: Page, key: str, value: str) -> None:
    """Puts a value and waits until the diagram has played the request."""
    page.fill("#key", key)
    page.fill("#value", value)
    page.command("#put")
    wait_until("the request's diagram", lambda: page.text("#round-title").endswith(f"put {key} = {value}"))
    wait_until("the replies", lambda: page.texts('.tally.complete[data-kind="reply"]'))


def condition(page: Page, replica: int) -> str:
    return page.text(f'.replica[data-key="{replica}"] p:not(.accused)')


def markup_stays_text(page: Page, _: Devnet) -> None:
    put(page, "<b>key</b>", MARKUP)
    expect(page.command("#get").endswith(f"Value: {MARKUP}"), page.text("#result"))
    wait_until("the reply", lambda: page.text("#round-title").endswith("get <b>key</b>") and page.arrows("reply"))
    page.find("#diagram").send_keys(Keys.END)
    expect(f"value {MARKUP}" in page.texts("#message dd"), page.text("#message"))
    expect_equal("elements made from markup", page.texts("main img, main b"), [])


def invisible_characters_are_shown(page: Page, net: Devnet) -> None:
    key, value = "a\u202eb", "c\u2067\u200b\u00ad\U000e0041d"
    shown_key, shown_value = r"a\u{202e}b", r"c\u{2067}\u{200b}\u{ad}\u{e0041}d"
    expect_equal("pbft put", pbft("put", key, value, "--home", net.home / "client-0").returncode, 0)
    wait_until("the other client's request", lambda: f"put {shown_key} = {shown_value}" in page.text("#rounds"))
    page.fill("#key", key)
    expect(page.command("#get").endswith(f"Value: {shown_value}"), page.text("#result"))
    wait_until("the reply", lambda: page.text("#round-title").endswith(f"get {shown_key}") and page.arrows("reply"))
    page.find("#diagram").send_keys(Keys.END)
    expect(f"value {shown_value}" in page.texts("#message dd"), page.text("#message"))
    expect_equal("invisible characters in the page", set(page.text("body")) & set(key + value) - set("abcd"), set())
    page.screenshot("invisible-characters")


def f_is_defined(page: Page, _: Devnet) -> None:
    expect("tolerates f = 1 faulty replica" in page.texts("#summary li"), page.text("#summary"))


def commit_paths(page: Page, _: Devnet) -> None:
    """Covers the rounds that a devnet does not produce on demand."""
    everyone = [0, 1, 2, 3]
    for name, arguments, signers, words in [
        ("a fast round", (True, 0, everyone, []), "prepare:012 commit: fast:0123", ["skipped"]),
        ("a race", (True, 0, everyone, [2]), "prepare:012 commit:2 fast:0123", ["raced"]),
        ("a primary that does not vote", (True, 0, [1, 2, 3], everyone), "prepare:012 commit:012", []),
        ("the primary and one backup", (True, 0, [0, 1], []), "prepare:01 commit: fast:01", []),
        ("a fast re-proposal", (True, 2, everyone, []), "prepare:201 commit: fast:0123", ["skipped", "NEW-VIEW"]),
        ("a primary that votes in version 1", (False, 0, everyone, everyone), "prepare:012 commit:012", []),
    ]:
        found, summary = page.evaluate(MADE_UP_ROUND, *arguments)
        expect_equal(name, (found, [word for word in ("skipped", "raced", "NEW-VIEW") if word in summary]), (signers, words))


def rotation_is_no_trouble(page: Page, _: Devnet) -> None:
    change = ["view-change", "new-view"]
    expect_equal("a rotation", page.evaluate(MADE_UP_VIEW_CHANGE, *change), ["turn of 1", "", False])
    expect_equal("a change after suspicions", page.evaluate(MADE_UP_VIEW_CHANGE, "suspect", *change), ["primary 1", "warn", True])


def keyboard_and_mouse(page: Page, _: Devnet) -> None:
    put(page, "keys", "1")
    diagram = page.find("#diagram")
    diagram.send_keys(Keys.HOME)
    expect_equal("arrows at the start", page.texts(".arrow:not([display])"), [])
    diagram.send_keys(Keys.RIGHT)
    expect(page.text("#message-title").startswith("Request: client → replica "), page.text("#message-title"))
    diagram.send_keys(Keys.HOME, Keys.SHIFT, Keys.RIGHT, Keys.RIGHT)
    expect_equal("arrows after two phases", (page.arrows("pre-prepare"), page.arrows("prepare")), (3, 0))
    diagram.send_keys(Keys.RIGHT, Keys.RIGHT, Keys.LEFT)
    expect_equal("prepares after one more step", page.arrows("prepare"), 1)
    fields = dict(zip(page.texts("#message dt"), page.texts("#message dd")))
    expect_equal("lengths of the digest and the signature", (len(fields["digest"]), len(fields["signature"])), (64, 128))
    page.screenshot("stepping")

    ActionChains(page.driver).move_to_element(page.find('.arrow[data-kind="pre-prepare"] .target')).click().perform()
    expect(page.text("#message-title").startswith("Pre-prepare: "), page.text("#message-title"))
    diagram.send_keys(Keys.SPACE)
    wait_equal("replies after resuming", lambda: page.arrows("reply"), 4)

    put(page, "keys", "2")
    while not page.text("#round-title").endswith("keys = 1"):
        before = page.text("#round-title")
        page.find("#rounds").send_keys(Keys.DOWN)
        expect(page.text("#round-title") != before, "the list lacks the earlier request")


def idle_page_is_not_redrawn(page: Page, _: Devnet) -> None:
    # The charts scroll for a minute after a request, and the log is padded to a checkpoint.
    watch = """new Promise((done) => {
        let changes = 0;
        const counts = (record) => !record.target.closest?.(".chart");
        const observer = new MutationObserver((records) => (changes += records.filter(counts).length));
        observer.observe(document.body, {subtree: true, childList: true, attributes: true, characterData: true});
        setTimeout(() => done(changes), 1500);
    })"""
    page.evaluate("document.getElementById('target').focus()")
    wait_equal("changes to the page", lambda: page.evaluate(watch), 0)
    expect_equal("the focus", page.evaluate("document.activeElement.id"), "target")


def fault_controls(page: Page, _: Devnet) -> None:
    page.choose("#target", 3)
    page.choose("#peer", 2)
    for button, expected in [
        ("#pause", "‖ Paused"),
        ("#pause", "✓ Healthy"),
        ("#kill", "✕ Killed"),
        ("#restart", "✓ Healthy"),
        ("#cut", "! No link to 2"),
        ("#cuts button", "✓ Healthy"),
        ("#isolate", "! Isolated"),
        ("#reset", "✓ Healthy"),
        ("#lie", "◆ Lying: equivocate"),
        ("#restart", "✓ Healthy"),
    ]:
        page.command(button)
        wait_equal(f"replica 3 after {button}", lambda: condition(page, 3), expected)


def known_evidence_is_not_drawn_as_lost(page: Page, _: Devnet) -> None:
    page.choose("#target", int(page.find('.replica[data-role="primary"]').get_attribute("data-key")))
    page.command("#lie")
    page.command("#put")
    # The diagram may have moved on to the request, which the next primary finishes.
    wait_until("the conflict, below its view change", lambda: page.texts("#rounds li.warn ~ li.bad"))
    page.click("#rounds li.warn")
    wait_until("the view change", lambda: page.text("#round-title").startswith("Change to view") and page.arrows("new-view"))
    expect(page.arrows("evidence") > 0, "no evidence is drawn")
    wait_equal("undelivered evidence", lambda: page.arrows("evidence", ".lost"), 0)
    page.screenshot("evidence-arrows")
    page.command("#reset")


def load_is_sampled(page: Page, _: Devnet) -> None:
    page.command("#load")
    wait_until("the notice", lambda: page.visible("#sampled") and int(page.text("#stride").replace(",", "")) > 1)
    wait_until("the charts", lambda: page.text("#throughput-now") != "0 requests/s" and "median" in page.text("#latency-now"))
    page.command("#load")
    wait_until("the notice to go", lambda: not page.visible("#sampled"))
    page.screenshot("after-load", whole=True)


def membership(page: Page, _: Devnet) -> None:
    page.command("#add")
    wait_equal("members", lambda: len(page.texts("#members tr")), 5)
    wait_until("the recorded change", lambda: "add a replica" in page.text("#rounds"))
    times = page.evaluate("[...document.querySelectorAll('#events li')].map((item) => Number(item.dataset.time))")
    expect_equal("the times of the events", times, sorted(times, reverse=True))
    keys = set(page.texts("#members td:last-child"))
    page.choose("#target", 3)
    page.command("#replace")
    wait_equal("new keys", lambda: len(set(page.texts("#members td:last-child")) - keys), 1)
    put(page, "members", "5")
    expect_equal("lanes", len(page.texts(".lane")), 6)
    expect_equal(
        "the proposer", page.texts(".signers .proposer"), [page.find('.replica[data-role="primary"]').get_attribute("data-key")]
    )


def themes(page: Page, _: Devnet) -> None:
    def background() -> str:
        return page.evaluate("getComputedStyle(document.body).backgroundColor")

    light = background()
    page.prefer("dark")
    expect(background() != light, "the system's dark theme is ignored")
    page.wait_text("#theme", "Light theme")
    page.click("#theme")
    expect_equal("the background after the switch", background(), light)
    page.evaluate("localStorage.clear()")


def read_only(page: Page, net: Devnet) -> None:
    with serve("web", "--home", net.home / "client-0", "--listen", "127.0.0.1:0") as ready:
        page.open(ready["url"])
        wait_equal("roles", lambda: sorted(page.texts(".replica .pill")), ["claims: backup"] * 3 + ["claims: primary"])
        expect_equal("visible controls", [name for name in ("#controls", "#tour-start", "#diagram") if page.visible(name)], [])
        expect_equal("members", len(page.texts("#members tr")), 4)
        wait_until("the tour's evidence", lambda: page.texts(".proof"))
        wait_until("doctor's finding about the liar", lambda: page.texts("#findings .pill:not(.good)"))
        page.screenshot("read-only", whole=True)
        expect_equal("console errors", page.console_errors(), [])
    wait_until("the notice of the lost connection", lambda: page.visible("#offline"))
    page.screenshot("disconnected")
    page.visit("about:blank")


def revoked_client_blames_no_replica(page: Page, net: Devnet) -> None:
    home = net.home / "client-1"
    key = json.loads(pbft("key", "show", "--home", home, "-o", "json").stdout)["signing_key"]
    with serve("web", "--home", home, "--listen", "127.0.0.1:0") as ready:
        page.open(ready["url"])
        revocation = pbft("client", "revoke", key, "--home", net.home / "operator")
        expect(revocation.returncode == 0, revocation.stderr)
        wait_until("the finding about the client", lambda: "client is not accepted" in page.text("#findings"))
        wait_equal("roles", lambda: page.texts(".replica .pill"), ["silent"] * 4)
        expect(not page.visible("#faults"), "the page reports too many faulty replicas")
        page.visit("about:blank")


def token_is_required(page: Page, net: Devnet) -> None:
    address = net.url.split("#")[0]
    for url, title in [(address, "This page needs a token"), (f"{address}#token=00", "The token is not valid")]:
        page.visit(url)
        page.wait_text("#gate-title", title)
        expect(not page.visible("main"), "the page is shown without a token")
    page.screenshot("wrong-token")
    page.visit("about:blank")


def layouts(page: Page, _: Devnet) -> None:
    page.prefer(motion="reduce")
    put(page, "layout", "x" * 50)
    page.find("#diagram").send_keys(Keys.END)
    for name, size in [("laptop", LAPTOP), ("phone", PHONE)]:
        page.resize(*size)
        for scheme in ("light", "dark"):
            page.prefer(scheme)
            page.screenshot(f"{name}-{len(page.texts('.replica'))}-{scheme}", whole=True)
            page.expect_no_overflow()
    page.evaluate("document.getElementById('request').scrollIntoView()")
    page.screenshot(f"phone-{len(page.texts('.replica'))}-diagram")
