package pbft

import "hash/maphash"

const (
	cacheBytes = 64 << 20
	// Covers an entry's place and its share of the index, with their room to grow.
	cacheEntryOverhead = 96
)

// cache holds copies of entries, and is emptied when it is full.
// Its entries contain no pointers, so the garbage collector does not scan them.
type cache struct {
	// The seed is random, so that clients cannot choose keys that collide.
	seed maphash.Seed
	// Maps a key's hash to its position in places. Of two keys with the same hash, only the later one is kept.
	index  map[uint64]uint32
	places []place
	text   []byte
}

// place holds an entry's offsets in the cache's text. The value follows the key, and may grow up to limit.
type place struct {
	key, value, end, limit uint32
	exists                 bool
}

func newCache() *cache {
	return &cache{seed: maphash.MakeSeed(), index: map[uint64]uint32{}}
}

func (c *cache) forget() {
	c.index = map[uint64]uint32{}
	c.places = c.places[:0]
	c.text = c.text[:0]
}

// find returns nil if the key is not cached.
func (c *cache) find(key string) *place {
	position, found := c.index[maphash.String(c.seed, key)]
	if !found {
		return nil
	}
	at := &c.places[position]
	if string(c.text[at.key:at.value]) != key {
		return nil
	}
	return at
}

// get copies the value, because put overwrites it in place.
func (c *cache) get(key string) (value optional, cached bool) {
	at := c.find(key)
	if at == nil {
		return optional{}, false
	}
	return optional{text: string(c.text[at.value:at.end]), exists: at.exists}, true
}

func (c *cache) put(key string, value optional) {
	at := c.find(key)
	if at == nil || len(value.text) > int(at.limit-at.value) {
		// The spare room keeps a growing value from moving at each write.
		at = c.add(key, len(value.text)+len(value.text)/8+4)
	}
	at.end = at.value + uint32(copy(c.text[at.value:at.limit], value.text))
	at.exists = value.exists
}

// add gives a key a new place, with room for a value. An earlier place stays allocated until the cache is emptied.
func (c *cache) add(key string, room int) *place {
	if len(c.text)+len(key)+room+len(c.places)*cacheEntryOverhead > cacheBytes {
		c.forget()
	}
	at := place{key: uint32(len(c.text))}
	c.text = append(c.text, key...)
	at.value = uint32(len(c.text))
	c.text = append(c.text, make([]byte, room)...)
	at.limit = uint32(len(c.text))

	position := len(c.places)
	c.index[maphash.String(c.seed, key)] = uint32(position)
	c.places = append(c.places, at)
	return &c.places[position]
}
