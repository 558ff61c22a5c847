package ledger

import "encoding/json"

// Memo keeps what was decoded from one record. The simulator, in which many replicas read the same
// records again and again, attaches one to each Entry; from there it passes to the Event and its object.
// So does a checkpoint of several fleets. Stores attach none.
// A Memo is not safe for concurrent use.
type Memo struct {
	results []any // each a *memoized
}

type memoized[K comparable, V any] struct {
	key   K
	value V
}

// Memoize returns the result of decode, which must depend only on the record, the key and the type of
// the result. The result must not be modified. If m is nil, Memoize calls decode every time.
func Memoize[K comparable, V any](m *Memo, key K, decode func() (V, error)) (V, error) {
	if m == nil {
		return decode()
	}
	for _, r := range m.results {
		if r, ok := r.(*memoized[K, V]); ok && r.key == key {
			return r.value, nil
		}
	}
	v, err := decode()
	if err == nil {
		m.results = append(m.results, &memoized[K, V]{key, v})
	}
	return v, err
}

// Unmarshal decodes JSON that is a part of the record that m belongs to, with Memoize. Each type T must
// always be decoded from the same part.
func Unmarshal[T any](m *Memo, part []byte) (T, error) {
	return Memoize(m, "", func() (v T, err error) {
		err = json.Unmarshal(part, &v)
		return v, err
	})
}
