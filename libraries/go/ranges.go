package pbft

import "sort"

// After a call with more writes, sorting all keys again is quicker than inserting each.
const maxInsertions = 64

// visitor gets the entries of a range in order, until it returns false.
type visitor func(key, value string) bool

type bounds struct{ from, to string }

// ranges lays the writes of a message's earlier calls over the replica's ranges, at a cost that does not grow with their number.
type ranges struct {
	// The values that the earlier calls have written, in the order of their keys. It is nil until a range needs it.
	live []write
	// For each range, a key up to which the earlier calls hide all of the replica's entries, such as the taken jobs of a queue.
	hiddenUntil map[bounds]string
}

// follow notes the writes of the current call, which has succeeded.
func (r *ranges) follow(w *writes) {
	if r.live == nil {
		return
	}
	own := w.appendOfCall(nil)
	if len(own) > maxInsertions {
		r.live = nil
		return
	}
	for _, next := range own {
		place := search(r.live, next.key)
		if place < len(r.live) && r.live[place].key == next.key {
			r.live = append(r.live[:place], r.live[place+1:]...)
		}
		if next.value.exists {
			r.live = append(r.live, write{})
			copy(r.live[place+1:], r.live[place:])
			r.live[place] = next
		}
	}
}

// scan visits the entries of a range as the earlier calls have left them. It returns false if visit has stopped it.
func (r *ranges) scan(stored *stored, w *writes, keys bounds, visit visitor) bool {
	if r.live == nil {
		r.live = sorted(w.beforeCall(), func(entry write) bool { return entry.value.exists })
	}
	if r.hiddenUntil == nil {
		r.hiddenUntil = map[bounds]string{}
	}
	live := r.live[search(r.live, keys.from):]
	if keys.to != "" {
		live = live[:search(live, keys.to)]
	}
	from, resumes := r.hiddenUntil[keys]
	if !resumes {
		from = keys.from
	}
	unwritten := func(visit visitor) bool {
		isLeading := true
		return stored.scan(from, keys.to, func(key, value string) bool {
			if !w.isOfEarlierCall(key) {
				isLeading = false
				return visit(key, value)
			}
			if isLeading {
				r.hiddenUntil[keys] = key
			}
			return true
		})
	}
	return overlay(live, unwritten, visit)
}

// overlay merges writes in the order of their keys with the entries of a scan. It returns false if visit has stopped it.
func overlay(writes []write, scan func(visitor) bool, visit visitor) bool {
	visitNextWrite := func() bool {
		next := writes[0]
		writes = writes[1:]
		return !next.value.exists || visit(next.key, next.value.text)
	}
	going := scan(func(key, value string) bool {
		for len(writes) > 0 && writes[0].key < key {
			if !visitNextWrite() {
				return false
			}
		}
		if len(writes) > 0 && writes[0].key == key {
			return visitNextWrite()
		}
		return visit(key, value)
	})
	for going && len(writes) > 0 {
		going = visitNextWrite()
	}
	return going
}

// sorted returns the selected writes in the order of their keys. The result is never nil.
func sorted(all []write, isSelected func(write) bool) []write {
	selected := []write{}
	for _, entry := range all {
		if isSelected(entry) {
			selected = append(selected, entry)
		}
	}
	sort.Slice(selected, func(i, j int) bool { return selected[i].key < selected[j].key })
	return selected
}

// search returns the place of the first write whose key is not below key.
func search(writes []write, key string) int {
	return sort.Search(len(writes), func(place int) bool { return writes[place].key >= key })
}
