package pbft

// optional is a key's value. Its zero value stands for a key that is deleted or absent.
type optional struct {
	text   string
	exists bool
}

type write struct {
	key   string
	value optional
	// Whether undo holds the key's earlier value.
	saved bool
}

// replaced is the value that an earlier call gave to a key which the current call has written.
type replaced struct {
	position int
	value    optional
}

// writes holds the last value that a message's calls gave to each key, and can undo the current call.
type writes struct {
	// In the order of each key's first write.
	list      []write
	positions map[string]int
	// The size of the keys and values in list.
	bytes int
	// The length of list before the current call.
	kept int
	undo []replaced
}

func newWrites() writes {
	return writes{positions: map[string]int{}}
}

// reset keeps the memory for the next message, unless a call has grown it far beyond the limit.
func (w *writes) reset() {
	if cap(w.list) > 2*maxWrites {
		*w = newWrites()
	}
	w.truncate(0)
	w.kept = 0
}

func (w *writes) get(key string) (value optional, written bool) {
	position, written := w.positions[key]
	if !written {
		return optional{}, false
	}
	return w.list[position].value, true
}

func (w *writes) set(key string, value optional) {
	position, written := w.positions[key]
	if !written {
		w.positions[key] = len(w.list)
		w.list = append(w.list, write{key: key, value: value})
		w.bytes += len(key) + len(value.text)
		return
	}
	if entry := &w.list[position]; position < w.kept && !entry.saved {
		entry.saved = true
		w.undo = append(w.undo, replaced{position, entry.value})
	}
	w.replace(position, value)
}

func (w *writes) replace(position int, value optional) {
	w.bytes += len(value.text) - len(w.list[position].value.text)
	w.list[position].value = value
}

func (w *writes) callHasWritten() bool {
	return len(w.list) > w.kept || len(w.undo) > 0
}

// appendOfCall appends the last value that the current call has given to each key.
func (w *writes) appendOfCall(own []write) []write {
	for _, old := range w.undo {
		own = append(own, w.list[old.position])
	}
	return append(own, w.list[w.kept:]...)
}

// beforeCall returns the last value that the earlier calls have given to each key.
func (w *writes) beforeCall() []write {
	earlier := append([]write(nil), w.list[:w.kept]...)
	for _, old := range w.undo {
		earlier[old.position].value = old.value
	}
	return earlier
}

func (w *writes) isOfEarlierCall(key string) bool {
	position, written := w.positions[key]
	return written && position < w.kept
}

// endCall keeps or undoes the current call's writes.
func (w *writes) endCall(keep bool) {
	for i, old := range w.undo {
		w.list[old.position].saved = false
		if !keep {
			w.replace(old.position, old.value)
		}
		w.undo[i] = replaced{}
	}
	w.undo = w.undo[:0]
	if !keep {
		w.truncate(w.kept)
	}
	w.kept = len(w.list)
}

func (w *writes) truncate(length int) {
	for i := length; i < len(w.list); i++ {
		w.bytes -= len(w.list[i].key) + len(w.list[i].value.text)
		delete(w.positions, w.list[i].key)
		// A short substring would keep a whole line in memory.
		w.list[i] = write{}
	}
	w.list = w.list[:length]
}
