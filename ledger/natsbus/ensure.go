package natsbus

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"

	"github.com/nats-io/nats.go/jetstream"
)

// ErrStreamSettings means that the stream exists with settings that Chancery cannot use.
var ErrStreamSettings = errors.New("stream has different settings")

// EnsureStream checks the server with CheckServer, creates the stream if it does not exist, and
// returns its incarnation. It updates the settings of an existing stream if the server allows it.
// If a setting is still wrong, the error is an ErrStreamSettings that names each such setting and
// what to do.
//
// If the number of replicas grows, the stream gets a new incarnation. It must then be opened with
// Bootstrap, like a new stream. Messages that a new server did not take over are reported as a
// loss.
func EnsureStream(ctx context.Context, conn *Conn, o StreamOptions) (incarnation string, err error) {
	facts, err := CheckServer(ctx, conn, o)
	if err != nil {
		return "", fmt.Errorf("stream %s: %w", StreamName, err)
	}
	js, err := jetstream.New(conn.Conn)
	if err != nil {
		return "", fmt.Errorf("stream %s: %w", StreamName, err)
	}
	want := o.config()
	s, err := js.Stream(ctx, StreamName)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		s, err = js.CreateStream(ctx, want)
		if errors.Is(err, jetstream.ErrStreamNameAlreadyInUse) {
			s, err = js.Stream(ctx, StreamName) // another replica was faster
		}
	}
	if err != nil {
		return "", fmt.Errorf("stream %s: %w", StreamName, explainJetStream(err, want))
	}
	logUnverified(conn.log, facts)
	have := s.CachedInfo().Config
	change, wrong, fixed := settings(have, want)
	switch {
	case len(wrong) > 0:
		return "", fmt.Errorf("stream %s: %w: %s", StreamName, ErrStreamSettings, strings.Join(wrong, "; "))
	case !fixed:
		return have.Metadata[metaIncarnation], nil
	}
	// The answer tells what holds, also when another replica was faster.
	if s, err = js.UpdateStream(ctx, change); err != nil {
		return "", fmt.Errorf("stream %s: change its settings: %w", StreamName, explainJetStream(err, want))
	}
	conn.log.InfoContext(ctx, "stream settings changed", slog.String("stream", StreamName), slog.Int("replicas", change.Replicas))
	return s.CachedInfo().Config.Metadata[metaIncarnation], nil
}

// DeleteStream deletes the stream, if there is one.
func DeleteStream(ctx context.Context, conn *Conn) error {
	js, err := jetstream.New(conn.Conn)
	if err == nil {
		err = js.DeleteStream(ctx, StreamName)
	}
	if err != nil && !errors.Is(err, jetstream.ErrStreamNotFound) {
		return fmt.Errorf("delete stream %s: %w", StreamName, err)
	}
	return nil
}

// settings compares a stream with what it must be. What may be changed is in
// change, and fixed says that there is such a thing; wrong names every setting
// that differs, with what to do, when there is one that is not changed unasked.
func settings(have, want jetstream.StreamConfig) (change jetstream.StreamConfig, wrong []string, fixed bool) {
	const anew = "cannot be changed: nats stream rm " + StreamName + " makes Chancery recreate it and refill it from the outboxes"
	edit := func(flags string) string { return "nats stream edit " + StreamName + " " + flags }
	change = have
	refused := false
	differs := func(name string, have, want any, remedy string) {
		wrong = append(wrong, fmt.Sprintf("%s is %v, want %v (%s)", name, have, want, remedy))
	}
	must := func(name string, ok bool, have, want any, remedy string) {
		if !ok {
			refused = true
			differs(name, have, want, remedy)
		}
	}
	fix := func(name string, ok bool, have, want any, do func()) {
		if !ok {
			fixed = true
			do()
			differs(name, have, want, "will be set once the other settings are correct")
		}
	}
	subjects := slices.Sorted(slices.Values(have.Subjects))
	must("subjects", slices.Equal(subjects, slices.Sorted(slices.Values(want.Subjects))), have.Subjects, want.Subjects,
		edit("--subjects "+strings.Join(want.Subjects, ",")))
	must("storage", have.Storage == want.Storage, have.Storage, want.Storage, anew)
	must("retention", have.Retention == want.Retention, have.Retention, want.Retention, anew)
	must("discard", have.Discard == want.Discard, have.Discard, want.Discard, edit("--discard old"))
	must("replicas", have.Replicas <= want.Replicas, have.Replicas, want.Replicas,
		"replicas are never removed automatically: configure the same number, or "+edit(fmt.Sprintf("--replicas %d", want.Replicas)))
	must("persist_mode", have.PersistMode == jetstream.DefaultPersistMode, have.PersistMode, "default: other modes acknowledge messages that are not on disk", anew)
	must("no_ack", !have.NoAck, have.NoAck, false, edit("--ack"))
	must("sealed", !have.Sealed, have.Sealed, false, anew)
	must("mirror", have.Mirror == nil && len(have.Sources) == 0, "set to other streams", "none", anew)
	must("subject_transform", have.SubjectTransform == nil, "set", "none", anew)
	must("republish", have.RePublish == nil, "set", "none: it repeats events on other subjects", anew)
	must("metadata "+metaIncarnation, have.Metadata[metaIncarnation] != "", `""`, "the id that Chancery assigns when it creates a stream", anew)

	fix("max_age", have.MaxAge == want.MaxAge, have.MaxAge, want.MaxAge, func() { change.MaxAge = want.MaxAge })
	fix("max_bytes", have.MaxBytes == want.MaxBytes, have.MaxBytes, want.MaxBytes, func() { change.MaxBytes = want.MaxBytes })
	fix("duplicate_window", have.Duplicates == want.Duplicates, have.Duplicates, want.Duplicates, func() { change.Duplicates = want.Duplicates })
	fix("max_msgs", have.MaxMsgs <= 0, have.MaxMsgs, "no limit", func() { change.MaxMsgs = -1 })
	fix("max_msgs_per_subject", have.MaxMsgsPerSubject <= 0, have.MaxMsgsPerSubject, "no limit", func() { change.MaxMsgsPerSubject = -1 })
	fix("max_msg_size", have.MaxMsgSize <= 0 || have.MaxMsgSize >= want.MaxMsgSize, have.MaxMsgSize, want.MaxMsgSize,
		func() { change.MaxMsgSize = want.MaxMsgSize })
	fix("allow_direct", have.AllowDirect, have.AllowDirect, true, func() { change.AllowDirect = true })
	fix("allow_atomic", have.AllowAtomicPublish, have.AllowAtomicPublish, true, func() { change.AllowAtomicPublish = true })
	fix("replicas", have.Replicas >= want.Replicas, have.Replicas, want.Replicas, func() {
		change.Replicas = want.Replicas
		change.Metadata = maps.Clone(have.Metadata)
		if change.Metadata[metaIncarnation] != "" {
			change.Metadata[metaIncarnation] = newIncarnation()
		}
	})
	if !refused {
		wrong = nil
	}
	return change, wrong, fixed
}

// JetStream error codes for missing server configuration.
const (
	codeNoPeers      = 10005
	codeNoResources  = 10023
	codeInvalidJSON  = 10025
	codeNoStorage    = 10047
	codeNotClustered = 10074
	codeMaxStreams   = 10027
)

// explainJetStream adds to an error of JetStream what to look at.
func explainJetStream(err error, want jetstream.StreamConfig) error {
	var api *jetstream.APIError
	if !errors.As(err, &api) {
		return err
	}
	hint := ""
	switch int(api.ErrorCode) {
	case codeNotClustered:
		hint = fmt.Sprintf("a stream with %d replicas needs a cluster of as many nats-servers; add a cluster block to their configuration, or ask for 1 replica", want.Replicas)
	case codeNoPeers:
		hint = fmt.Sprintf("%d servers with JetStream must run and have room for %d MiB each; see nats server report jetstream", want.Replicas, want.MaxBytes>>20)
	case codeNoStorage, codeNoResources:
		hint = fmt.Sprintf("the stream reserves %d MiB on each server; raise max_file_store of the servers and max_store of the account, or keep fewer bytes", want.MaxBytes>>20)
	case codeMaxStreams:
		hint = fmt.Sprintf("the account needs room for %d streams; raise max_streams", streamsNeeded)
	}
	if hint == "" {
		return err
	}
	return fmt.Errorf("%w: %s", err, hint)
}
