package main

import (
	"testing"

	"pbft"
)

func TestAPaymentMovesMoney(t *testing.T) {
	ledger := pbft.NewTester(execute)
	ledger.State["alice"] = "7"
	if result, err := ledger.Call("alice", "pay bob 5"); result != "paid" || ledger.State["bob"] != "5" {
		t.Fatal(result, err, ledger.State)
	}
	if _, err := ledger.Call("alice", "pay bob 5"); err != pbft.Refused("insufficient funds") {
		t.Fatal(err)
	}
}
