// The ledger of ledger.py, in Go.
package main

import (
	"strconv"
	"strings"

	"pbft"
)

const unknown = pbft.Refused("unknown operation")

func main() {
	pbft.Serve(pbft.Service{Name: "ledger", Execute: execute, Prefetch: accounts})
}

func execute(state *pbft.State, call *pbft.Call) (string, error) {
	words := strings.Fields(call.Operation)
	is := func(name string, arguments int) bool { return len(words) == 1+arguments && words[0] == name }
	switch {
	case is("open", 0):
		if _, exists := state.Get(call.Client); !exists {
			state.Set(call.Client, "1000")
		}
		return text(balance(state, call.Client)), nil
	case is("pay", 2):
		return pay(state, call.Client, words[1], words[2])
	case is("balance", 0):
		return text(balance(state, call.Client)), nil
	case is("balance", 1):
		return text(balance(state, words[1])), nil
	}
	return "", unknown
}

func pay(state *pbft.State, from, to, digits string) (string, error) {
	if strings.Trim(digits, "0123456789") != "" {
		return "", unknown
	}
	amount, funds := number(digits), balance(state, from)
	if funds < amount {
		return "", pbft.Refused("insufficient funds")
	}
	state.Set(from, text(funds-amount))
	state.Set(to, text(balance(state, to)+amount))
	return "paid", nil
}

// accounts names the keys that a payment reads.
func accounts(call *pbft.Call) []string {
	if words := strings.Fields(call.Operation); len(words) == 3 {
		return []string{call.Client, words[1]}
	}
	return nil
}

func balance(state *pbft.State, account string) uint64 {
	value, _ := state.Get(account)
	return number(value)
}

// number returns 0 for an empty text, and the largest number for too many digits.
func number(digits string) uint64 {
	value, _ := strconv.ParseUint(digits, 10, 64)
	return value
}

func text(amount uint64) string {
	return strconv.FormatUint(amount, 10)
}
