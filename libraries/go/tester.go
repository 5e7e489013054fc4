package pbft

import "sort"

// Tester runs a service's function without a cluster, for unit tests. A test may change its fields between calls.
// The limits that a cluster sets on keys, values and results, and its quota, are not checked.
type Tester struct {
	// State is the service's state.
	State map[string]string
	// Time is the agreed time in microseconds since 1970.
	Time uint64
	// Version is the version of the service that the cluster runs.
	Version uint64

	execute Execute
}

// NewTester returns a Tester with an empty state, at version 1.
func NewTester(execute Execute) *Tester {
	return &Tester{State: map[string]string{}, Time: 1_800_000_000_000_000, Version: 1, execute: execute}
}

// Call returns the call's result and applies its writes, or returns a Refused.
func (t *Tester) Call(client, operation string) (string, error) {
	return t.run(request{Time: t.Time, Calls: []Call{{Client: client, Operation: operation}}}, false)
}

// Read is like Call, but also returns a Refused if the function writes or uses the time.
func (t *Tester) Read(client, operation string) (string, error) {
	return t.run(request{Calls: []Call{{Client: client, Operation: operation}}}, true)
}

func (t *Tester) run(request request, read bool) (string, error) {
	request.Version = t.Version
	done := runCalls(newState(memory(t.State)), Service{Execute: t.execute}, &request, read)
	switch {
	case done.tooLarge:
		return "", Refused("the result and the writes are too large")
	case done.results[0].notRead:
		return "", Refused("the operation is not a read")
	case !done.results[0].ok:
		return "", Refused(done.results[0].text)
	}
	for _, write := range done.writes {
		if write.value.exists {
			t.State[write.key] = write.value.text
		} else {
			delete(t.State, write.key)
		}
	}
	return done.results[0].text, nil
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
