package pbft

import (
	"hash/maphash"
	"strings"
	"testing"
)

func TestAValueCanChangeItsLengthBesideAnother(t *testing.T) {
	cache := newCache()
	cache.put("a", optional{"first", true})
	cache.put("b", optional{"neighbour", true})
	first, _ := cache.get("a")
	for _, value := range []optional{{"x", true}, {}, {"", true}, {"123456789", true}, {"1234567890", true}, {"y", true}} {
		cache.put("a", value)
		found, cached := cache.get("a")
		neighbour, _ := cache.get("b")
		if !cached || found != value || neighbour.text != "neighbour" || first.text != "first" {
			t.Fatal(value, found, neighbour, first)
		}
	}
	if len(cache.places) != 3 {
		t.Fatal("expected one move, found", cache.places)
	}
}

func TestAKeyWithAnotherKeysHashIsNotCached(t *testing.T) {
	cache := newCache()
	cache.put("a", optional{"1", true})
	cache.index[maphash.String(cache.seed, "b")] = 0
	if value, cached := cache.get("b"); cached {
		t.Fatal(value)
	}
}

func TestAGrowingValueStaysWithinTheBound(t *testing.T) {
	cache := newCache()
	text := strings.Repeat("x", maxDoneBytes)
	for length := 1; length < len(text); length += length/4 + 1 {
		for _, key := range []string{"a", "b", "c"} {
			cache.put(key, optional{text[:length], true})
			if value, _ := cache.get(key); value.text != text[:length] || len(cache.text) > cacheBytes {
				t.Fatal(length, len(value.text), len(cache.text))
			}
		}
	}
}
