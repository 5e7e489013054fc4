package pbft

import (
	"errors"
	"fmt"
	"os"
	"runtime/debug"
	"unicode/utf8"
)

const (
	maxDoneBytes = 8 << 20
	maxWrites    = 65536
)

// Execute runs one call and returns its result. If it returns an error or panics, the call's writes are undone.
// The client sees the text of a Refused, and a fixed text for anything else.
type Execute func(*State, *Call) (string, error)

// Refused is the error with which a function refuses a call. The client sees its text.
type Refused string

func (r Refused) Error() string { return string(r) }

const (
	// The text of an error or a panic can differ between machines, so it must not become a result.
	failed  = Refused("the program failed on this call")
	notUTF8 = Refused("the text is not valid UTF-8")
)

// Call is one operation of a client.
type Call struct {
	// Client is the client's signing key in hexadecimal.
	Client string `json:"client"`
	// Operation is the text that the client sent.
	Operation string `json:"operation"`
	// Version is the version of the service that the cluster runs.
	Version uint64 `json:"-"`

	time uint64
	// Only a read has it. It is a pointer, so that a copy of the call sets it too.
	askedTime *bool
}

// needsOrdering is the panic that ends a read which has asked for the time.
type needsOrdering struct{}

// Time returns the agreed time in microseconds since 1970. A call that uses it cannot be answered as a read:
// Time then panics, and the library refuses the call.
func (c *Call) Time() uint64 {
	if c.askedTime != nil {
		*c.askedTime = true
		panic(needsOrdering{})
	}
	return c.time
}

// request is the body of an execute or a read.
type request struct {
	Version uint64
	Time    uint64
	Forget  bool
	// Whether the replica wants each call's writes apart.
	SeparateWrites bool `json:"separate_writes"`
	Calls          []Call
}

type result struct {
	// The result if ok is set, and otherwise the refusal.
	text string
	ok   bool
	// The call came in a read, but wrote or used the time.
	notRead bool
	// The call's own writes, if the done has separate ones.
	writes []write
}

// done is valid until the next message, which reuses the memory of writes.
type done struct {
	results  []result
	writes   []write
	separate bool
	tooLarge bool
}

func runCalls(state *State, service Service, request *request, read bool) done {
	stored, writes := state.stored, &state.writes
	writes.reset()
	state.ranges = ranges{}
	if request.Forget {
		stored.cache.forget()
	}
	var askedTime *bool
	if read {
		askedTime = new(bool)
	}
	for i := range request.Calls {
		request.Calls[i].askedTime = askedTime
		request.Calls[i].Version = request.Version
		request.Calls[i].time = request.Time
	}
	if service.Prefetch != nil {
		// The hint gets a copy of each call, so that it cannot change a result.
		var copied Call
		for _, copied = range request.Calls {
			stored.want(hintedKeys(service.Prefetch, &copied))
		}
		stored.fetchWanted()
	}

	results := make([]result, len(request.Calls))
	resultBytes := 0
	var own []write
	ownBytes := 0
	for i := range request.Calls {
		if read {
			*askedTime = false
		}
		text, ok := runCall(service.Execute, state, &request.Calls[i])
		if read && (writes.callHasWritten() || *askedTime) {
			results[i] = result{notRead: true}
		} else {
			results[i] = result{text: text, ok: ok}
		}
		if request.SeparateWrites && results[i].ok {
			start := len(own)
			own = writes.appendOfCall(own)
			results[i].writes = own[start:]
			for _, write := range results[i].writes {
				ownBytes += len(write.key) + len(write.value.text)
			}
		}
		if results[i].ok {
			state.ranges.follow(writes)
		}
		writes.endCall(results[i].ok)
		resultBytes += len(results[i].text)
		count, writeBytes := len(writes.list), writes.bytes
		if request.SeparateWrites {
			count, writeBytes = len(own), ownBytes
		}
		if resultBytes+writeBytes > maxDoneBytes || count > maxWrites {
			return done{tooLarge: true}
		}
	}
	for _, write := range writes.list {
		stored.cache.put(write.key, write.value)
	}
	return done{results: results, writes: writes.list, separate: request.SeparateWrites}
}

// runCall returns the call's result and true, or its refusal and false.
func runCall(execute Execute, state *State, call *Call) (text string, ok bool) {
	// A flag is needed, because recover returns nil after panic(nil).
	returned := false
	defer func() {
		cause := recover()
		if refusal, refused := cause.(Refused); refused {
			text, ok = string(refusal), false
		} else if _, ended := cause.(needsOrdering); !ended && !returned {
			fmt.Fprintf(os.Stderr, "panic: %v\n%s", cause, debug.Stack())
			text, ok = string(failed), false
		}
		if !utf8.ValidString(text) {
			text, ok = string(notUTF8), false
		}
	}()
	text, err := execute(state, call)
	if err != nil {
		text = string(refusalOf(err))
	}
	returned = true
	return text, err == nil
}

func refusalOf(err error) Refused {
	var refusal Refused
	if errors.As(err, &refusal) {
		return refusal
	}
	fmt.Fprintln(os.Stderr, "error:", err)
	return failed
}

// hintedKeys ignores a panic, because the keys are only a hint.
func hintedKeys(prefetch func(*Call) []string, call *Call) []string {
	defer func() { _ = recover() }()
	return prefetch(call)
}
