package pbft

import (
	"sort"
	"unicode/utf8"
)

// State is the service's state: a map from text to text, in the order of the keys' bytes.
//
// It is valid only during the call that receives it, and is not safe for concurrent use.
// Its methods panic with a Refused if an argument is not valid UTF-8.
type State struct {
	stored *stored
	writes writes
}

func newState(replica replica) *State {
	return &State{stored: newStored(replica), writes: newWrites()}
}

// Get returns a key's value, and whether the key exists.
func (s *State) Get(key string) (string, bool) {
	value, written := s.writes.get(key)
	if !written {
		value = s.stored.get(key)
	}
	return value.text, value.exists
}

// Set gives a key a value.
func (s *State) Set(key, value string) {
	checkText(value)
	checkText(key)
	s.writes.set(key, optional{text: value, exists: true})
}

// Delete removes a key, if it exists.
func (s *State) Delete(key string) {
	checkText(key)
	s.writes.set(key, optional{})
}

// Range visits the entries with from <= key < to in order, until visit returns false. An empty to sets no upper bound.
// It does not see writes that are made during the iteration.
func (s *State) Range(from, to string, visit func(key, value string) bool) {
	checkText(from)
	checkText(to)
	if to != "" && to <= from {
		return
	}
	writes := map[string]optional{}
	for _, write := range s.writes.list {
		if from <= write.key && (to == "" || write.key < to) {
			writes[write.key] = write.value
		}
	}
	written := make([]string, 0, len(writes))
	for key := range writes {
		written = append(written, key)
	}
	sort.Strings(written)

	visitNextWrite := func() bool {
		key := written[0]
		written = written[1:]
		return !writes[key].exists || visit(key, writes[key].text)
	}
	going := s.stored.scan(from, to, func(key, value string) bool {
		for len(written) > 0 && written[0] < key {
			if !visitNextWrite() {
				return false
			}
		}
		_, replaced := writes[key]
		return replaced || visit(key, value)
	})
	for going && len(written) > 0 {
		going = visitNextWrite()
	}
}

// checkText is needed because a line must be valid UTF-8.
func checkText(text string) {
	if !utf8.ValidString(text) {
		panic(notUTF8)
	}
}
