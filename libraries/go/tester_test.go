package pbft

import (
	"fmt"
	"reflect"
	"testing"
)

func TestARangeStopsWhenAsked(t *testing.T) {
	for count, expected := range []string{"a", "ab", "abc", "abcd", "abcde"} {
		tester := NewTester(func(state *State, _ *Call) (string, error) {
			state.Set("b", "")
			state.Set("d", "")
			state.Set("e", "")
			keys := ""
			state.Range("", "", func(key, _ string) bool {
				keys += key
				return len(keys) <= count
			})
			return keys, nil
		})
		tester.State = map[string]string{"a": "", "c": ""}
		if keys, err := tester.Call("alice", ""); keys != expected {
			t.Errorf("expected %s, found %s and %v", expected, keys, err)
		}
	}
}

func TestATesterAppliesCallsButNotReads(t *testing.T) {
	tester := NewTester(func(state *State, call *Call) (string, error) {
		state.Range("", "", func(key, _ string) bool {
			state.Delete(key)
			return true
		})
		state.Set(call.Client, fmt.Sprint(call.Operation, " ", call.Version, " ", call.Time()))
		return "", nil
	})
	for number := 0; number < 100; number++ {
		tester.State[fmt.Sprint(number)] = ""
	}
	tester.Version, tester.Time = 2, 5
	if _, err := tester.Read("alice", "go"); err != Refused("the operation is not a read") || len(tester.State) != 100 {
		t.Fatal(err, tester.State)
	}
	if _, err := tester.Call("alice", "go"); err != nil || !reflect.DeepEqual(tester.State, map[string]string{"alice": "go 2 5"}) {
		t.Fatal(err, tester.State)
	}
}
