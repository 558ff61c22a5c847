package boltstore

import (
	"bytes"
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"

	bolt "go.etcd.io/bbolt"

	"github.com/chancery-dev/chancery/ledger"
)

// What stands for payloads that are gone is behind no Merkle hash. So the hub
// signs, for each segment, which they are and what stands for them.

// gone is what stands for dropped payloads in a segment.
type gone struct {
	count  uint64
	digest ledger.Digest // of the position, the length and the bytes of each
}

func (g *segment) gone() (out gone) {
	sum := sha256.New()
	for i := range g.ends {
		pos := g.first + ledger.Position(i)
		if v := g.value(pos); ledger.IsDropped(v) {
			out.count++
			sum.Write(append(positionKey(pos), key64(uint64(len(v)))...))
			sum.Write(v)
		}
	}
	sum.Sum(out.digest[:0])
	return out
}

// text is what the hub signs.
func (g gone) text(install string) []byte {
	return fmt.Appendf(nil, "chancery dropped payloads 1\n%s\n%d\n%s\n", install, g.count, g.digest)
}

// proofBytes is how long the proof of a segment is: the count, and a signature.
const proofBytes = 8 + ed25519.SignatureSize

// proofOf returns the proof of the segment that ends with a record, nil for none.
func proofOf(tx *bolt.Tx, last ledger.Position) []byte {
	return tx.Bucket(bucketDropped).Get(positionKey(last))
}

// checkGone returns an error unless the hub has signed for everything that stands
// for payloads in a segment.
func (a about) checkGone(g *segment, proof []byte) error {
	is := g.gone()
	if is.count == 0 && proof == nil {
		return nil
	}
	if len(proof) != proofBytes || binary.BigEndian.Uint64(proof) != is.count || !ed25519.Verify(a.Hub, is.text(a.Install), proof[8:]) {
		return fmt.Errorf("segment up to %d: payloads are gone, and the hub has not signed that it dropped them", g.last)
	}
	return nil
}

// prove returns the proof of a segment, nil where it needs none.
func (s *Store) prove(g *segment) ([]byte, error) {
	is := g.gone()
	if is.count == 0 {
		return nil, nil
	}
	if len(s.key) != ed25519.PrivateKeySize || !bytes.Equal(s.key.Public().(ed25519.PublicKey), s.about.Hub) {
		return nil, errors.New("only the hub's key can drop payloads")
	}
	return append(key64(is.count), ed25519.Sign(s.key, is.text(s.about.Install))...), nil
}

// putDropped stores a segment without some of its payloads, and signs for it.
func (s *Store) putDropped(tx *bolt.Tx, g *segment) error {
	proof, err := s.prove(g)
	if err != nil {
		return err
	}
	return errors.Join(tx.Bucket(bucketDropped).Put(positionKey(g.last), proof), putSegments(tx, pack([]*segment{g})))
}

// Dropped returns the number of records whose payload was dropped.
func (s *Store) Dropped() (n uint64, err error) {
	err = s.view(func(tx *bolt.Tx) error {
		return tx.Bucket(bucketDropped).ForEach(func(last, proof []byte) error {
			if len(proof) != proofBytes {
				return damaged(s.path, 0, "proof of %d bytes for segment %x", len(proof), last)
			}
			n += binary.BigEndian.Uint64(proof)
			return nil
		})
	})
	return n, err
}
