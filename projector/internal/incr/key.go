package incr

import (
	"fmt"
	"hash/maphash"
	"reflect"
	"unique"
)

// seed is the seed for hashing keys. Maps are indexed by hash because a row or a bucket already has
// its key: a map by key would store each key twice, and keys are a third of a compiler's memory. No
// result depends on the hashes, because collisions are resolved by key.
var seed = maphash.MakeSeed()

// Hash hashes a value without pointers. The result differs between processes.
func Hash[K comparable](k K) uint64 { return maphash.Comparable(seed, k) }

// Hashed is a key that contains a Handle, and hashes it by value. The engine keeps only the hash of a key
// that was looked up in vain, and the same value may have another address when the row appears.
type Hashed[K any] interface {
	// Hasher returns the hash function for all keys of the type.
	Hasher() func(K) uint64
}

func hasherOf[K comparable]() func(K) uint64 {
	var zero K
	if hashed, ok := any(zero).(Hashed[K]); ok {
		return hashed.Hasher()
	}
	if hasPointer(reflect.TypeFor[K]()) {
		panic(Bug(fmt.Sprintf("keys of type %T have a pointer and no Hasher", zero)))
	}
	return Hash[K]
}

func hasPointer(t reflect.Type) bool {
	if t.Kind() != reflect.Struct {
		return t.Kind() == reflect.Pointer
	}
	for field := range t.Fields() {
		if hasPointer(field.Type) {
			return true
		}
	}
	return false
}

// Handle stands for a large value that many keys have in common. Handles of equal values are equal.
type Handle[T comparable] struct{ handle unique.Handle[T] }

// Intern returns the handle of a value.
func Intern[T comparable](v T) Handle[T] { return Handle[T]{unique.Make(v)} }

// Value returns the value, or the zero value for the zero Handle.
func (h Handle[T]) Value() (v T) {
	if h != (Handle[T]{}) {
		v = h.handle.Value()
	}
	return v
}

// Hash hashes the value.
func (h Handle[T]) Hash() uint64 { return Hash(h.Value()) }

// Hasher implements Hashed.
func (Handle[T]) Hasher() func(Handle[T]) uint64 { return Handle[T].Hash }

// Mix hashes a key that consists of a part with the given hash, and of a value without pointers.
func Mix[V comparable](hash uint64, v V) uint64 {
	return Hash(struct {
		hash uint64
		v    V
	}{hash, v})
}
