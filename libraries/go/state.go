package pbft

import "unicode/utf8"

// State is the service's state: a map from text to text, in the order of the keys' bytes.
//
// It is valid only during the call that receives it, and is not safe for concurrent use.
// Its methods panic with a Refused if an argument is not valid UTF-8.
type State struct {
	stored  *stored
	writes  writes
	ranges  ranges
	context context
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

// Prefetch fetches many keys at once, so that reading them costs no round trip for each. It changes no result.
func (s *State) Prefetch(keys ...string) {
	s.stored.want(keys)
	s.stored.fetchWanted()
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
	isInside := func(entry write) bool { return from <= entry.key && (to == "" || entry.key < to) }
	beforeCall := func(visit visitor) bool { return s.ranges.scan(s.stored, &s.writes, bounds{from, to}, visit) }
	overlay(sorted(s.writes.appendOfCall(nil), isInside), beforeCall, visit)
}

// checkText is needed because a line must be valid UTF-8.
func checkText(text string) {
	if !utf8.ValidString(text) {
		panic(notUTF8)
	}
}
