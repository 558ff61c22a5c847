package consensus

import (
	"encoding/binary"
	"errors"
	"fmt"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/chancery-dev/chancery/ledger"
)

// MaxBatchBytes bounds an encoded Batch.
const MaxBatchBytes = 32 << 20

// Batch is the content of an entry of the log: records that every hub admits together.
type Batch struct {
	// Size and Root are those of the leader's ledger when it proposed the batch.
	Size    ledger.Position
	Root    ledger.Digest
	Records []ledger.Incoming
}

// Take is ledger.Take for a batch. It first compares the ledger with the leader's. Raft guarantees that all
// hubs apply the same entries, but a fault or another build could still make one admit other records. The
// error is then ledger.ErrOtherRoot.
func (b Batch) Take(a *ledger.Admission, size ledger.Position, hashes tlog.HashReader) (ledger.Intake, error) {
	const remedy = "keep a copy of this hub's data directory, and empty it: the hub then fetches the ledger from the leader"
	if size < b.Size {
		return ledger.Intake{}, fmt.Errorf("%w: it has %d records, and the leader's had %d; %s", ledger.ErrOtherRoot, size, b.Size, remedy)
	}
	root, err := ledger.Root(b.Size, hashes)
	if err != nil {
		return ledger.Intake{}, err
	}
	if root != b.Root {
		return ledger.Intake{}, fmt.Errorf("%w: %s at %d, and the leader's has %s; %s", ledger.ErrOtherRoot, root.Short(), b.Size, b.Root.Short(), remedy)
	}
	return ledger.Take(a, size, hashes, b.Records)
}

// encode returns the data of an entry; see docs/format/ledger.md.
func (b Batch) encode() []byte {
	const overhead = 3 * binary.MaxVarintLen32
	n := 8 + len(b.Root)
	for _, in := range b.Records {
		n += len(in.Subject) + len(in.Record.Event) + len(in.Record.Signature) + overhead
	}
	data := binary.BigEndian.AppendUint64(make([]byte, 0, n), uint64(b.Size))
	data = append(data, b.Root[:]...)
	for _, in := range b.Records {
		for _, field := range [][]byte{[]byte(in.Subject), in.Record.Event, in.Record.Signature} {
			data = binary.AppendUvarint(data, uint64(len(field)))
			data = append(data, field...)
		}
	}
	return data
}

var errBatch = errors.New("malformed batch of records")

// decodeBatch decodes the data of an entry. The records alias it.
func decodeBatch(data []byte) (Batch, error) {
	var b Batch
	if len(data) < 8+len(b.Root) {
		return b, errBatch
	}
	b.Size = ledger.Position(binary.BigEndian.Uint64(data))
	data = data[8+copy(b.Root[:], data[8:]):]
	for len(data) > 0 {
		var fields [3][]byte
		for i := range fields {
			n, width := binary.Uvarint(data)
			if width <= 0 || n > uint64(len(data)-width) {
				return b, errBatch
			}
			end := width + int(n)
			fields[i], data = data[width:end:end], data[end:]
		}
		b.Records = append(b.Records, ledger.Incoming{Subject: string(fields[0]), Record: ledger.Record{Event: fields[1], Signature: fields[2]}})
	}
	return b, nil
}
