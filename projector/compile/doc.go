// Package compile turns the objects of a fleet into a snapshot, incrementally.
//
// A compile is a graph of tables and rules (projector/internal/incr), in three stages:
//
//	   sources, holds, last good versions             settings, claims
//	                   │                                     │
//	┌──────────────────▼──────────────────┐        ┌─────────▼─────────┐
//	│ compile/objects                     │◀───────┤ tenancy           │
//	│ slots ─▶ the version that counts    │        │ settings, claims  │
//	│       ─▶ services, secrets, grants  │        │ charges ─▶ excess │
//	└──────────────────┬──────────────────┘        └─────────┬─────────┘
//	                   │ resources                           │
//	┌──────────────────▼──────────────────┐                  │
//	│ a Binder, which knows the APIs      │◀─────────────────┘
//	│ (projector/attach)                  │
//	└──┬────────┬────────────┬─────────┬──┘
//	═══╪════════╪════════════╪═════════╪═══ the seam
//	┌──▼────────▼────────────▼─────────▼──┐
//	│ sockets  chains  virtual hosts  uses│        Each stage tells projector/internal/report
//	│    └──┬───┘│           │         │  │        what it has found about an object.
//	│       │    └─▶ secrets ◀─────────┤  │
//	│       ▼                ▼         ▼  │
//	│  listeners   tables, shards  upstreams ─▶ endpoints
//	│ compile/bound                       │
//	└──────────────────┬──────────────────┘
//	                   ▼
//	                snapshot
//
// A change runs exactly those rules again that read what changed, so its cost is proportional to what it touches.
//
// The result depends only on the objects, the overlay and the settings, never on their order. An
// incremental compile equals a full one byte for byte. An object that is invalid, or that makes the
// compiler panic, affects no other object's configuration.
//
// This package and those below it know no API. Package projector/envoy defines how Envoy's resources are written.
package compile
