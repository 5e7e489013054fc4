package pbft

import (
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"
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

func TestAPanicIsNoRefusal(t *testing.T) {
	_, err := NewTester(func(*State, *Call) (string, error) { panic("detail") }).Call("alice", "")
	if _, refused := err.(Refused); refused || !strings.Contains(err.Error(), "panic: detail") {
		t.Fatal(err)
	}
}

func TestTimersRunAtTheirTimesAndAnUpgradeRunsInSteps(t *testing.T) {
	tester := NewTester(func(_ *State, call *Call) (string, error) {
		call.Emit(call.Timer+call.Account+call.User, fmt.Sprint(call.Time(), call.Accounts()))
		call.Schedule("tick", call.Time()+2, "")
		return "", nil
	})
	tester.Upgrade = func(state *State, call *Call) (string, error) {
		state.Set("steps", call.Operation+"x")
		if len(call.Operation) < 2 {
			call.Schedule(call.Timer, call.Time(), call.Operation+"x")
		}
		return "", nil
	}
	tester.Time, tester.User, tester.Accounts = 0, "ann", []string{"b", "a"}
	_, _ = tester.Call("a", "")
	events := []Event{{"aann", "0 [a b]"}, {"tick", "2 [a b]"}, {"tick", "4 [a b]"}}
	if err := tester.Wait(5 * time.Microsecond); err != nil || !reflect.DeepEqual(tester.Events, events) {
		t.Fatal(err, tester.Events)
	}
	if err := tester.Switch(2); err != nil || tester.State["steps"] != "x" {
		t.Fatal(err, tester.State)
	}
	if err := tester.Wait(0); err != nil || tester.State["steps"] != "xxx" || len(tester.Timers) != 1 {
		t.Fatal(err, tester.State, tester.Timers)
	}
}
