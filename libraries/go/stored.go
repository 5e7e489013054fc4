package pbft

import "unicode/utf8"

const (
	// No cluster allows a longer key.
	maxKeyBytes   = 1 << 20
	maxKeysPerGet = 1024
	// Keeps a full get within the limit of a line.
	maxPrefetchedKey = 4096
	firstPage        = 16
	largestPage      = 1024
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
	values(keys []string) []optional
	entries(query rangeQuery) page
}

// stored holds the replica's entries, behind a cache.
type stored struct {
	replica replica
	cache   *cache
	// The hinted keys that are yet to be fetched, as a list and as a set.
	wanted   []string
	isWanted map[string]bool
}

func newStored(replica replica) *stored {
	return &stored{replica: replica, cache: newCache(), isWanted: map[string]bool{}}
}

func (s *stored) get(key string) optional {
	if value, cached := s.cache.get(key); cached {
		return value
	}
	checkText(key)
	if key == "" || len(key) > maxKeyBytes {
		return optional{}
	}
	value := s.replica.values([]string{key})[0]
	s.cache.put(key, value)
	return value
}

// want adds the keys that are not cached to the next get, and sends it when it is full.
func (s *stored) want(keys []string) {
	for _, key := range keys {
		if key == "" || len(key) > maxPrefetchedKey || s.cache.find(key) != nil || s.isWanted[key] || !utf8.ValidString(key) {
			continue
		}
		s.isWanted[key] = true
		s.wanted = append(s.wanted, key)
		if len(s.wanted) == maxKeysPerGet {
			s.fetchWanted()
		}
	}
}

func (s *stored) fetchWanted() {
	if len(s.wanted) == 0 {
		return
	}
	// Keys that a short answer leaves out are fetched when they are used.
	for i, value := range s.replica.values(s.wanted) {
		s.cache.put(s.wanted[i], value)
	}
	for i, key := range s.wanted {
		delete(s.isWanted, key)
		s.wanted[i] = ""
	}
	s.wanted = s.wanted[:0]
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
