// Package sharedfs checks the mount of a directory that other hosts can write. Root opens files there by their paths,
// in programs that follow links, so only the mount can keep another host from pointing them elsewhere.
package sharedfs

// Options are the mount options that Check asks for.
const Options = "nodev,nosuid,nosymfollow"
