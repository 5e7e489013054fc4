"""The rules of a settlement service between banks: issuance by vote, payments, two-sided trades and escrows.

Each bank is an account of the cluster. Its keys and its topic begin with its name, so the right to read `NAME/` shows it all of its own
business and nothing else. A bank chooses the IDs of its own votes and escrows, so no other bank can take them.
"""

import json
import re

from pbft import Call, Refused, State, serve

SECOND = 1_000_000


def execute(state: State, call: Call) -> str:
    words = call.operation.split()
    if call.timer:
        payer, id = words
        return close_escrow(state, call, payer, id, "expired")
    if not all(re.fullmatch(r"[A-Za-z0-9_.-]{1,64}", word) for word in words):
        raise Refused("a word has 1 to 64 letters, digits, dots, hyphens or underscores")
    me = bank(call, call.account)
    match words:
        case ["balance", asset]:
            return state.get(f"{me}/balance/{asset}", "0")
        case ["issue", id, to, amount, asset]:
            return issue(state, call, id, bank(call, to), number(amount), asset)
        case ["pay", to, amount, asset]:
            move(state, me, bank(call, to), number(amount), asset)
            return announce(call, [me, to], "paid")
        case ["trade", id, other, amount, asset, "for", price, currency] if other != me:
            return trade(state, call, id, bank(call, other), (number(amount), asset), (number(price), currency))
        case ["withdraw", id, other]:
            if state.pop(f"{me}/offer/{other}/{id}", None) is None:
                raise Refused("no such offer")
            return announce(call, [me, other], "withdrawn")
        case ["escrow", id, to, amount, asset, seconds]:
            return open_escrow(state, call, id, bank(call, to), number(amount), asset, number(seconds))
        case ["release", id]:
            return close_escrow(state, call, me, id, "released")
    raise Refused("unknown operation")


def issue(state: State, call: Call, id: str, to: str, amount: int, asset: str) -> str:
    """Creates an amount once more than half of the banks have voted for the same terms."""
    issued = f"{to}/issued/{id}"
    if issued in state:
        raise Refused("already issued")
    terms = f"{amount} {asset}"
    state[f"{call.account}/vote/{to}/{id}"] = terms
    votes = [f"{voter}/vote/{to}/{id}" for voter in call.accounts]
    state.prefetch(votes)
    if 2 * sum(state.get(vote) == terms for vote in votes) <= len(votes):
        return announce(call, list(call.accounts), "voted")
    for vote in votes:
        state.pop(vote, None)
    state[issued] = terms
    add(state, to, amount, asset)
    return announce(call, list(call.accounts), "issued")


def trade(state: State, call: Call, id: str, other: str, gives: tuple[int, str], gets: tuple[int, str]) -> str:
    """Records an offer, or moves both assets at once if the other bank has offered the opposite."""
    me = call.account
    theirs = f"{other}/offer/{me}/{id}"
    if theirs not in state:
        state[f"{me}/offer/{other}/{id}"] = json.dumps([gives, gets])
        return announce(call, [me, other], "offered")
    if state.pop(theirs) != json.dumps([gets, gives]):
        raise Refused("the terms differ from the offer")
    move(state, me, other, *gives)
    move(state, other, me, *gets)
    return announce(call, [me, other], "settled")


def open_escrow(state: State, call: Call, id: str, to: str, amount: int, asset: str, seconds: int) -> str:
    """Sets an amount aside. It goes to the payee if the payer releases it in time, and otherwise back to the payer."""
    key = f"{call.account}/escrow/{id}"
    if key in state:
        raise Refused("the ID is in use")
    add(state, call.account, -amount, asset)
    deadline = call.time + seconds * SECOND
    state[key] = json.dumps([to, amount, asset, deadline])
    call.schedule(key, deadline, f"{call.account} {id}")
    return announce(call, [call.account, to], "held")


def close_escrow(state: State, call: Call, payer: str, id: str, outcome: str) -> str:
    key = f"{payer}/escrow/{id}"
    if key not in state:
        raise Refused("no such escrow")
    to, amount, asset, deadline = json.loads(state.pop(key))
    # A timer can run late, so the rules check the deadline themselves.
    if outcome == "released" and call.time >= deadline:
        raise Refused("the escrow has expired")
    call.cancel(key)
    add(state, to if outcome == "released" else payer, amount, asset)
    return announce(call, [payer, to], outcome)


def move(state: State, payer: str, payee: str, amount: int, asset: str) -> None:
    add(state, payer, -amount, asset)
    add(state, payee, amount, asset)


def add(state: State, owner: str, amount: int, asset: str) -> None:
    key = f"{owner}/balance/{asset}"
    balance = int(state.get(key, 0)) + amount
    if balance < 0:
        raise Refused(f"{owner} lacks the funds")
    state[key] = str(balance)


def announce(call: Call, banks: list[str], outcome: str) -> str:
    """Tells each of the banks what has happened, and returns the outcome as the call's result."""
    text = json.dumps({"outcome": outcome, "bank": call.account, "user": call.user, "operation": call.operation})
    for name in sorted(set(banks)):
        call.emit(f"{name}/news", text)
    return outcome


def bank(call: Call, name: str) -> str:
    if name not in call.accounts:
        raise Refused(f"{name} is not a bank")
    return name


def number(word: str) -> int:
    if not re.fullmatch(r"[1-9][0-9]{0,11}", word):
        raise Refused(f"{word} is not a number from 1 to 999999999999")
    return int(word)


if __name__ == "__main__":
    serve("settlement", execute)
