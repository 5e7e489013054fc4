"""The ledger's second version, which adds `burn AMOUNT`. It still runs version 1 exactly as ledger.py does."""

from pbft import Call, Refused, State, serve


def execute(state: State, call: Call) -> str:
    match call.operation.split():
        case ["open"]:
            return state.setdefault(call.client, "1000")
        case ["pay", to, amount] if amount.isascii() and amount.isdigit():
            withdraw(state, call.client, int(amount))
            state[to] = str(int(state.get(to, 0)) + int(amount))
            return "paid"
        case ["burn", amount] if call.version >= 2 and amount.isascii() and amount.isdigit():
            withdraw(state, call.client, int(amount))
            return "burnt"
        case ["balance", *name] if len(name) <= 1:
            return state.get(name[0] if name else call.client, "0")
    raise Refused("unknown operation")


def withdraw(state: State, account: str, amount: int) -> None:
    balance = int(state.get(account, 0))
    if balance < amount:
        raise Refused("insufficient funds")
    state[account] = str(balance - amount)


if __name__ == "__main__":
    serve("ledger", execute, version=2)
