from pbft import Call, Refused, State, serve

def execute(state: State, call: Call) -> str:
    match call.operation.split():
        case ["open"]:
            return state.setdefault(call.client, "1000")
        case ["pay", to, amount] if amount.isascii() and amount.isdigit():
            balance = int(state.get(call.client, 0))
            if balance < int(amount):
                raise Refused("insufficient funds")
            state[call.client] = str(balance - int(amount))
            state[to] = str(int(state.get(to, 0)) + int(amount))
            return "paid"
        case ["balance", *name] if len(name) <= 1:
            return state.get(name[0] if name else call.client, "0")
    raise Refused("unknown operation")

serve("ledger", execute)
