package blob

// SyncFolder does nothing: NTFS journals its directories, and Windows has no call to sync one.
func SyncFolder(string) error { return nil }
