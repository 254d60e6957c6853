package agent

import "io/fs"

// ownedByRoot is false: Windows has neither root nor sudo.
func ownedByRoot(fs.FileInfo) bool { return false }
