// Package routing is the model between the APIs and the compiler. A Listener binds Hosts, a Host
// takes the Rules that match its hostname or labels, and a Rule forwards requests to a Backend. TLS,
// Defaults and Policies are the settings that they share. Each names the resource that it comes
// from and what it claims for its namespace.
//
// The packages projector/emissary and projector/ingress read resources into the model, and
// projector/compile writes Envoy's configuration from it. A reader decodes an object into Units.
// Each Unit has a Role, and a Resource that can be read as the part of the model with that role.
//
// The package also decides who owns what between tenants that share an install, for all kinds of
// resources. A tenant is a namespace, or several that the operator counts as one. Claims is the fold
// of the ledger that says how old each claim is. Order puts the routes of several tenants into one
// virtual host, so that no tenant loses requests because another one arrives.
package routing
