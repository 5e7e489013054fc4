package pbft

import (
	"strconv"
	"testing"
)

func TestAllocationsDoNotGrowWithTheCalls(t *testing.T) {
	service := Service{Execute: func(state *State, call *Call) (string, error) {
		state.Get(call.Operation)
		state.Delete(call.Operation)
		state.Set(call.Client, call.Operation)
		return "done", nil
	}}
	var message request
	for number := 0; number < 256; number++ {
		message.Calls = append(message.Calls, Call{Client: "alice", Operation: strconv.Itoa(number)})
	}
	state := newState(memory{})
	var line []byte
	allocations := testing.AllocsPerRun(100, func() {
		line = appendDone(line[:0], runCalls(state, service, &message, false))
	})
	if allocations != 1 {
		t.Fatal("expected only the list of results, found", allocations)
	}
}
