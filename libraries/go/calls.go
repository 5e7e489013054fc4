package pbft

import (
	"errors"
	"fmt"
	"os"
	"runtime/debug"
	"strings"
	"unicode/utf8"
)

const (
	maxDoneBytes    = 8 << 20
	maxWrites       = 65536
	maxFailures     = 64
	maxFailureBytes = 8000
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

// request is the body of an execute or a read.
type request struct {
	Version uint64
	Time    uint64
	Forget  bool
	// Whether the replica wants each call's writes apart.
	SeparateWrites bool `json:"separate_writes"`
	Accounts       []string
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

// failure describes the error or the panic of a call.
type failure struct {
	call int
	text string
}

// done is valid until the next message, which reuses the memory of writes.
type done struct {
	results  []result
	writes   []write
	effects  []effect
	failures []failure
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
	shared := &state.context
	*shared = context{time: request.Time, accounts: request.Accounts, isRead: read}
	for i := range request.Calls {
		call := &request.Calls[i]
		call.context = shared
		call.Version = request.Version
		if call.Account == "" {
			call.Account = call.Client
		}
	}
	if service.Prefetch != nil {
		// The hint gets a copy of each call, so that it cannot change a result.
		var copied Call
		for _, copied = range request.Calls {
			stored.want(hintedKeys(service.Prefetch, &copied))
		}
		stored.fetchWanted()
		shared.effects = nil
	}

	results := make([]result, len(request.Calls))
	resultBytes := 0
	var own []write
	ownBytes := 0
	for i := range request.Calls {
		shared.position, shared.askedTime = i, false
		earlierEffects := len(shared.effects)
		text, ok := runCall(service.functionFor(&request.Calls[i]), state, &request.Calls[i])
		if read && (writes.callHasWritten() || len(shared.effects) > earlierEffects || shared.askedTime) {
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
		} else {
			shared.effects = shared.effects[:earlierEffects]
		}
		for _, effect := range shared.effects[earlierEffects:] {
			ownBytes += len(effect.name) + len(effect.text)
		}
		writes.endCall(results[i].ok)
		resultBytes += len(results[i].text)
		count, writeBytes := len(writes.list), writes.bytes
		if request.SeparateWrites {
			count, writeBytes = len(own)+len(shared.effects), ownBytes
		}
		if resultBytes+writeBytes > maxDoneBytes || count > maxWrites {
			return done{tooLarge: true}
		}
	}
	for _, write := range writes.list {
		stored.cache.put(write.key, write.value)
	}
	return done{results: results, writes: writes.list, effects: shared.effects, failures: shared.failures, separate: request.SeparateWrites}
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
			state.context.report(fmt.Sprintf("panic: %v\n%s", cause, debug.Stack()))
			text, ok = string(failed), false
		}
		if !utf8.ValidString(text) {
			text, ok = string(notUTF8), false
		}
	}()
	text, err := execute(state, call)
	if err != nil {
		text = string(state.context.refusalOf(err))
	}
	returned = true
	return text, err == nil
}

func (c *context) refusalOf(err error) Refused {
	var refusal Refused
	if errors.As(err, &refusal) {
		return refusal
	}
	c.report(fmt.Sprintln("error:", err))
	return failed
}

// report passes on why the current call has failed. Only a cluster that has migrated logs the errors of a done.
func (c *context) report(text string) {
	if c.accounts == nil {
		fmt.Fprint(os.Stderr, text)
		return
	}
	if len(text) > maxFailureBytes {
		text = text[:maxFailureBytes]
	}
	if len(c.failures) < maxFailures {
		c.failures = append(c.failures, failure{c.position, strings.ToValidUTF8(text, "\ufffd")})
	}
}

// hintedKeys ignores a panic, because the keys are only a hint.
func hintedKeys(prefetch func(*Call) []string, call *Call) []string {
	defer func() { _ = recover() }()
	return prefetch(call)
}
