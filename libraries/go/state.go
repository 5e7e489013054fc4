package pbft

import (
	"sort"
	"unicode/utf8"
)

// entries maps keys to values. Nil stands for a key that is deleted or absent.
type entries map[string]*string

// State is the service's state: a map from text to text, in the order of the keys' bytes.
//
// It is valid only during the call that receives it, and is not safe for concurrent use.
// Its methods panic with a Refused if an argument is not valid UTF-8.
type State struct {
	stored *stored
	// The writes of the message's earlier calls, and those of the current call.
	earlier, own entries
}

// Get returns a key's value, and whether the key exists.
func (s *State) Get(key string) (string, bool) {
	value, known := s.own[key]
	if !known {
		value, known = s.earlier[key]
	}
	if !known {
		value = s.stored.get(key)
	}
	if value == nil {
		return "", false
	}
	return *value, true
}

// Set gives a key a value.
func (s *State) Set(key, value string) {
	checkText(value)
	s.write(key, &value)
}

// Delete removes a key, if it exists.
func (s *State) Delete(key string) {
	s.write(key, nil)
}

// Range visits the entries with from <= key < to in order, until visit returns false. An empty to sets no upper bound.
// It does not see writes that are made during the iteration.
func (s *State) Range(from, to string, visit func(key, value string) bool) {
	checkText(from)
	checkText(to)
	if to != "" && to <= from {
		return
	}
	writes := entries{}
	for _, layer := range []entries{s.earlier, s.own} {
		for key, value := range layer {
			if from <= key && (to == "" || key < to) {
				writes[key] = value
			}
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
		return writes[key] == nil || visit(key, *writes[key])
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

func (s *State) write(key string, value *string) {
	checkText(key)
	if s.own == nil {
		s.own = entries{}
	}
	s.own[key] = value
}

// keepWrites adds the current call's writes to the message's, and returns by how many bytes those grew.
func (s *State) keepWrites() int {
	growth := 0
	for key, value := range s.own {
		if old, present := s.earlier[key]; present {
			growth -= len(key) + length(old)
		}
		growth += len(key) + length(value)
		s.earlier[key] = value
	}
	return growth
}

func (s *State) dropWrites() {
	// A map never shrinks, and a large one would slow every later call.
	if len(s.own) > 8 {
		s.own = nil
	}
	for key := range s.own {
		delete(s.own, key)
	}
}

func length(value *string) int {
	if value == nil {
		return 0
	}
	return len(*value)
}

// checkText is needed because encoding/json would silently replace invalid bytes.
func checkText(text string) {
	if !utf8.ValidString(text) {
		panic(notUTF8)
	}
}
