package pbft

import (
	"strings"
	"unicode/utf8"
)

const (
	// No cluster allows a longer key.
	maxKeyBytes   = 1 << 20
	maxKeysPerGet = 1024
	// Keeps a full get within the limit of a line.
	maxPrefetchedKey   = 4096
	firstPage          = 16
	largestPage        = 1024
	cacheBytes         = 64 << 20
	cacheEntryOverhead = 96
)

type rangeQuery struct {
	From  string `json:"from"`
	To    string `json:"to,omitempty"`
	Limit int    `json:"limit"`
}

type page struct {
	Entries [][2]string
	More    bool
}

// replica answers the protocol's get and range.
type replica interface {
	values(keys []string) []*string
	entries(query rangeQuery) page
}

// stored holds the replica's entries, behind a cache that is emptied when it is full.
type stored struct {
	replica     replica
	cache       entries
	cachedBytes int
}

func newStored(replica replica) *stored {
	return &stored{replica: replica, cache: entries{}}
}

func (s *stored) forget() {
	s.cache = entries{}
	s.cachedBytes = 0
}

// remember copies its strings, because a short substring would keep a client's whole operation in memory.
func (s *stored) remember(key string, value *string) {
	if old, present := s.cache[key]; present {
		s.cachedBytes -= length(old)
	} else {
		s.cachedBytes += len(key) + cacheEntryOverhead
	}
	if value != nil {
		copied := strings.Clone(*value)
		value = &copied
	}
	s.cachedBytes += length(value)
	s.cache[strings.Clone(key)] = value
	if s.cachedBytes > cacheBytes {
		s.forget()
	}
}

func (s *stored) get(key string) *string {
	if value, cached := s.cache[key]; cached {
		return value
	}
	checkText(key)
	if key == "" || len(key) > maxKeyBytes {
		return nil
	}
	value := s.replica.values([]string{key})[0]
	s.remember(key, value)
	return value
}

func (s *stored) prefetch(keys []string) {
	var missing []string
	named := map[string]bool{}
	for _, key := range keys {
		_, cached := s.cache[key]
		if !cached && !named[key] && key != "" && len(key) <= maxPrefetchedKey && utf8.ValidString(key) {
			named[key] = true
			missing = append(missing, key)
		}
	}
	for start := 0; start < len(missing); start += maxKeysPerGet {
		group := missing[start:]
		if len(group) > maxKeysPerGet {
			group = group[:maxKeysPerGet]
		}
		// Keys that a short answer leaves out are fetched when they are used.
		for i, value := range s.replica.values(group) {
			s.remember(group[i], value)
		}
	}
}

// scan returns false if visit has stopped it.
func (s *stored) scan(from, to string, visit func(key, value string) bool) bool {
	query := rangeQuery{From: cutBound(from), To: cutBound(to), Limit: firstPage}
	for {
		page := s.replica.entries(query)
		for _, entry := range page.Entries {
			if !visit(entry[0], entry[1]) {
				return false
			}
		}
		if !page.More {
			return true
		}
		query.From = page.Entries[len(page.Entries)-1][0] + "\x00"
		if query.Limit < largestPage {
			query.Limit *= 4
		}
	}
}

// cutBound shortens a bound but leaves it longer than every key, so that it selects the same keys.
func cutBound(bound string) string {
	for end := maxKeyBytes + 1; end < len(bound); end++ {
		if utf8.RuneStart(bound[end]) {
			return bound[:end]
		}
	}
	return bound
}
