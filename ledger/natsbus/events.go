package natsbus

import (
	"encoding/base64"

	"github.com/nats-io/nats.go"

	"github.com/chancery-dev/chancery/ledger"
)

// HeaderSignature is the message header with the producer's signature over the body, in standard
// base64.
const HeaderSignature = "Chancery-Signature"

// PublishEvent publishes a collector's event. It may be lost: only a Trim says that it is recorded.
func PublishEvent(conn *Conn, subject string, r ledger.Record) error {
	signature := base64.StdEncoding.EncodeToString(r.Signature)
	return conn.PublishMsg(&nats.Msg{Subject: subject, Data: r.Event, Header: nats.Header{HeaderSignature: {signature}}})
}

// EventOf returns the event in a message, unchecked.
func EventOf(m *nats.Msg) ledger.Incoming {
	signature, _ := base64.StdEncoding.DecodeString(m.Header.Get(HeaderSignature)) // admission refuses a damaged one
	return ledger.Incoming{Record: ledger.Record{Event: m.Data, Signature: signature}, Subject: m.Subject}
}
