package pbft

import (
	"errors"
	"fmt"
	"sort"
	"time"
)

// Tester runs a service's function without a cluster, for unit tests. A test may change its fields between calls.
// The limits that a cluster sets on keys, values and results, and its quota, are not checked.
type Tester struct {
	// State is the service's state.
	State map[string]string
	// Time is the agreed time in microseconds since 1970.
	Time uint64
	// Version is the version of the service that the cluster runs.
	Version uint64
	// Accounts names the cluster's accounts.
	Accounts []string
	// User is the user who makes the next calls, or empty for none.
	User string
	// Upgrade is the function of the same name in the Service.
	Upgrade Execute
	// Events collects the events of all calls.
	Events []Event
	// Timers has the timers that are yet to run, by name.
	Timers map[string]Timer

	execute Execute
}

// Event is an event that a call has emitted.
type Event struct{ Topic, Text string }

// Timer is a call that is scheduled for a time.
type Timer struct {
	Time      uint64
	Operation string
}

// NewTester returns a Tester with an empty state, at version 1.
func NewTester(execute Execute) *Tester {
	return &Tester{State: map[string]string{}, Time: 1_800_000_000_000_000, Version: 1, Timers: map[string]Timer{}, execute: execute}
}

// Call returns the call's result and applies its effects. The client is also the call's account.
// The error is a Refused if the function has refused, and describes any other error or panic.
func (t *Tester) Call(client, operation string) (string, error) {
	return t.run(Call{Client: client, User: t.User, Operation: operation}, false)
}

// Read is like Call, but also returns a Refused if the function has an effect or uses the time.
func (t *Tester) Read(client, operation string) (string, error) {
	return t.run(Call{Client: client, User: t.User, Operation: operation}, true)
}

// Wait advances the time, and runs each timer when it falls due. It stops with an error if a timer's call fails.
func (t *Tester) Wait(duration time.Duration) error {
	end := t.Time + uint64(duration.Microseconds())
	for name, found := t.firstTimer(); found && t.Timers[name].Time <= end; name, found = t.firstTimer() {
		timer := t.Timers[name]
		delete(t.Timers, name)
		if timer.Time > t.Time {
			t.Time = timer.Time
		}
		if err := t.runTimer(name, timer.Operation); err != nil {
			return err
		}
	}
	t.Time = end
	return nil
}

// Switch switches to a version and runs the first call of its upgrade. Wait(0) runs the further ones.
func (t *Tester) Switch(version uint64) error {
	earlier := t.Version
	if version <= earlier {
		return fmt.Errorf("the service has version %d, and a switch must raise it", earlier)
	}
	t.Version = version
	if t.Upgrade == nil {
		return nil
	}
	return t.runTimer(fmt.Sprint(upgradeTimers, "from/", earlier), "")
}

func (t *Tester) firstTimer() (first string, found bool) {
	for name, timer := range t.Timers {
		if earliest := t.Timers[first].Time; !found || timer.Time < earliest || timer.Time == earliest && name < first {
			first, found = name, true
		}
	}
	return first, found
}

func (t *Tester) runTimer(name, operation string) error {
	_, err := t.run(Call{Timer: name, Operation: operation}, false)
	if _, refused := err.(Refused); refused {
		return nil
	}
	return err
}

func (t *Tester) run(call Call, read bool) (string, error) {
	accounts := append([]string{}, t.Accounts...)
	sort.Strings(accounts)
	request := request{Version: t.Version, Time: t.Time, SeparateWrites: !read, Accounts: accounts, Calls: []Call{call}}
	done := runCalls(newState(memory(t.State)), Service{Execute: t.execute, Upgrade: t.Upgrade}, &request, read)
	switch {
	case done.tooLarge:
		return "", Refused("the result and the writes are too large")
	case len(done.failures) > 0:
		return "", errors.New(string(failed) + ": " + done.failures[0].text)
	case done.results[0].notRead:
		return "", Refused("the operation is not a read")
	case !done.results[0].ok:
		return "", Refused(done.results[0].text)
	}
	t.apply(done)
	return done.results[0].text, nil
}

func (t *Tester) apply(done done) {
	for _, write := range done.writes {
		if write.value.exists {
			t.State[write.key] = write.value.text
		} else {
			delete(t.State, write.key)
		}
	}
	for _, effect := range done.effects {
		switch effect.kind {
		case emitted:
			t.Events = append(t.Events, Event{effect.name, effect.text})
		case scheduled:
			t.Timers[effect.name] = Timer{effect.time, effect.text}
		case cancelled:
			delete(t.Timers, effect.name)
		}
	}
}

// memory stands in for the replica.
type memory map[string]string

func (m memory) values(keys []string) []optional {
	values := make([]optional, len(keys))
	for i, key := range keys {
		values[i].text, values[i].exists = m[key]
	}
	return values
}

func (m memory) entries(query rangeQuery) page {
	var found [][2]string
	for key, value := range m {
		if query.From <= key && (query.To == "" || key < query.To) {
			found = append(found, [2]string{key, value})
		}
	}
	sort.Slice(found, func(i, j int) bool { return found[i][0] < found[j][0] })
	if len(found) > query.Limit {
		return page{Entries: found[:query.Limit], More: true}
	}
	return page{Entries: found}
}
