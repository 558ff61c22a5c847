package server

import (
	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/decision"
	"github.com/chancery-dev/chancery/federation/query"
	"github.com/chancery-dev/chancery/httpapi"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/read/kinds"
)

// Limits for the fields of one event.
const (
	maxEventFields = 20
	maxFieldBytes  = 1 << 10
)

// addFields adds to each put the fields in which it differs from the object's previous version. It skips new objects, and
// those whose content, or that of the previous version, is no longer kept.
func (s *server) addFields(events []httpapi.Event) error {
	for i, e := range events {
		if e.Type != "put" {
			continue
		}
		k, err := ledger.ParseObjectKey(e.Object)
		if err != nil {
			return err
		}
		previous, err := s.versionAt(k, ledger.Position(e.Position)-1)
		if err != nil {
			return err
		}
		if previous == nil {
			continue
		}
		version, err := s.versionAt(k, ledger.Position(e.Position))
		if err != nil {
			return err
		}
		fields := changedFields(previous, version, 10*maxEventFields)
		events[i].MoreFields = max(len(fields)-maxEventFields, 0)
		for _, f := range fields[:min(len(fields), maxEventFields)] {
			d := httpapi.FieldDiff{Path: f.Path, Old: f.Good, New: f.Bad}
			if max(len(d.Old), len(d.New)) > maxFieldBytes {
				d = httpapi.FieldDiff{Path: f.Path, Long: true}
			}
			events[i].Fields = append(events[i].Fields, d)
		}
	}
	return nil
}

// changedFields returns up to limit fields in which two versions of an object differ. Either may be nil. It returns nil if
// the content of one was dropped or cannot be decoded.
func changedFields(from, to *projector.Object, limit int) []projector.Field {
	var meanings [2]projector.Meaning
	for i, o := range []*projector.Object{from, to} {
		if o != nil && o.Raw == nil {
			return nil
		}
		var err error
		if meanings[i], err = kinds.All.MeaningOf(o, []string{projector.AllLabels}); err != nil {
			return nil
		}
	}
	return projector.ChangedFields(meanings[0], meanings[1], limit)
}

// versionAt returns the newest version of an object up to a ledger position, with any Secret data removed. It returns nil if
// there is none, or the object was deleted. Raw is nil if the content is not kept.
func (s *server) versionAt(k ledger.ObjectKey, pos ledger.Position) (*projector.Object, error) {
	if pos == 0 {
		return nil, nil //nolint:nilnil // there is none
	}
	at, err := s.Ledger.Newest([]ledger.ObjectKey{k}, pos, 1)
	if err != nil || len(at) == 0 {
		return nil, err
	}
	entries, err := s.read(at[0], at[0])
	if err != nil {
		return nil, err
	}
	e, err := entries[0].Header()
	if err != nil || e.Object != k || e.Type == ledger.ObjectDelete {
		return nil, err
	}
	o := &projector.Object{Key: k, Digest: e.ObjectDigest, Position: at[0]}
	if e.Type == ledger.ObjectPut {
		o.Raw, err = sanitizedObject(k, e.Data)
	}
	return o, err
}

// maxCompared bounds the objects of a hold, and the versions of each, that are compared to find its bad values.
const maxCompared = 20

// addBadValues sets the changed fields, with good and bad values, in the objects of a hold that a failed gate made. Such a
// hold does not record them, so they are read from the ledger. objects must begin with those of h, in order.
func (s *server) addBadValues(h *federation.ActiveHold, objects []httpapi.HeldObject) error {
	for i, held := range h.Objects[:min(len(h.Objects), len(objects), maxCompared)] {
		good, err := s.versionAt(held.Object, held.Good.Position)
		if err != nil {
			return err
		}
		if held.What != decision.WhatChanged || good == nil || good.Raw == nil {
			continue
		}
		before := h.Position
		for range maxCompared {
			bad, err := s.versionAt(held.Object, before)
			if err != nil {
				return err
			}
			if bad == nil {
				break
			}
			if o, _, err := decision.BadChange(held.Object, good, bad, h.Labels); err == nil && o.Bad == held.Bad {
				objects[i].Fields = query.FieldChanges(o.Fields)
				break
			}
			before = bad.Position - 1
		}
	}
	return nil
}
