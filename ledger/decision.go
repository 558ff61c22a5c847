package ledger

import (
	"encoding/json"
	"fmt"
)

// Decision is the data of a decision event. A decision carries its own authority: a fold ignores it
// unless its term is the newest claimed term and its previous digest is that of the last accepted
// decision in the same scope.
type Decision struct {
	Term     uint64   `json:"term"`
	Previous Digest   `json:"previous,omitzero"` // digest of the previous decision event in this scope
	Basis    Position `json:"basis"`             // position up to which the decision-maker had folded the ledger
	// Reason is the reason given by the operator, if any.
	Reason string          `json:"reason,omitempty"`
	Body   json.RawMessage `json:"body"`
}

// DecodeDecision decodes the data of a decision event.
func DecodeDecision(data []byte) (Decision, error) {
	var d Decision
	if err := json.Unmarshal(data, &d); err != nil {
		return d, fmt.Errorf("decision: %w", err)
	}
	return d, nil
}

// Decision decodes the data of a decision event.
func (e Event) Decision() (Decision, error) {
	return Memoize(e.Memo, "", func() (Decision, error) { return DecodeDecision(e.Data) })
}

// decodeBody decodes the body of a decision into v.
func decodeBody(data []byte, v any) error {
	d, err := DecodeDecision(data)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(d.Body, v); err != nil {
		return fmt.Errorf("decision body: %w", err)
	}
	return nil
}

// TermBegunData claims a term. The first event in ledger order with Term = last + 1 wins it.
type TermBegunData struct {
	Term     uint64 `json:"term"`
	Instance string `json:"instance"`
	// Previous is the digest of the previous TermBegun event.
	Previous Digest `json:"previous,omitzero"`
}
