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

	time      uint64
	askedTime bool
}

// Time returns the agreed time in microseconds since 1970. A call that uses it cannot be answered as a read.
func (c *Call) Time() uint64 {
	c.askedTime = true
	return c.time
}

// request is the body of an execute or a read.
type request struct {
	Version uint64
	Time    uint64
	Forget  bool
	Calls   []Call
}

type result struct {
	Ok      *string `json:"ok,omitempty"`
	Refused *string `json:"refused,omitempty"`
}

type done struct {
	Results  []*result `json:"results,omitempty"`
	Writes   entries   `json:"writes,omitempty"`
	TooLarge bool      `json:"too_large,omitempty"`
}

func runCalls(stored *stored, service Service, request *request, read bool) done {
	if request.Forget {
		stored.forget()
	}
	for i := range request.Calls {
		request.Calls[i].Version = request.Version
		request.Calls[i].time = request.Time
	}
	if service.Prefetch != nil {
		var keys []string
		for _, call := range request.Calls {
			keys = append(keys, hintedKeys(service.Prefetch, call)...)
		}
		stored.prefetch(keys)
	}

	state := &State{stored: stored, earlier: entries{}}
	results := make([]*result, len(request.Calls))
	size := 0
	for i := range request.Calls {
		call := &request.Calls[i]
		text, ok := runCall(service.Execute, state, call)
		switch {
		case read && (len(state.own) > 0 || call.askedTime):
			// The result stays null.
		case ok:
			results[i] = &result{Ok: &text}
			size += len(text) + state.keepWrites()
		default:
			results[i] = &result{Refused: &text}
			size += len(text)
		}
		state.dropWrites()
		if size > maxDoneBytes || len(state.earlier) > maxWrites {
			return done{TooLarge: true}
		}
	}
	for key, value := range state.earlier {
		stored.remember(key, value)
	}
	return done{Results: results, Writes: state.earlier}
}

// runCall returns the call's result and true, or its refusal and false.
func runCall(execute Execute, state *State, call *Call) (text string, ok bool) {
	// A flag is needed, because recover returns nil after panic(nil).
	returned := false
	defer func() {
		cause := recover()
		if refusal, refused := cause.(Refused); refused {
			text, ok = string(refusal), false
		} else if !returned {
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

// hintedKeys ignores a panic, because the keys are only a hint. It copies the call, so that the hint cannot change a result.
func hintedKeys(prefetch func(*Call) []string, call Call) []string {
	defer func() { _ = recover() }()
	return prefetch(&call)
}
