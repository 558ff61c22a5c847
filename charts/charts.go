// Package charts embeds the Helm charts for chancery-install. It is a module without dependencies,
// so that the installer does not depend on the main module.
package charts

import "embed"

// Files has the directories chancery and chancery-crds. It lacks the symbolic link from the first
// to the second.
//
//go:embed all:chancery all:chancery-crds
var Files embed.FS
