// Package version holds the version of this build.
package version

import (
	"runtime"
	"runtime/debug"
	"strings"
)

// Packages and manual take their version from this file, too: see scripts/version.
// The linker sets Commit and Date: -X github.com/kilonova-cloud/kilonova/version.Commit=...
var (
	// Version is the release, or the next one for a prerelease.
	Version = "0.3.0"
	// Prerelease is "" for a release.
	Prerelease = "dev"
	// Commit is the git commit. If it is empty, Get uses the one that the Go toolchain recorded.
	Commit = ""
	// Date is the time of the commit in RFC 3339.
	Date = ""
)

// Info describes a build.
type Info struct {
	Version    string `json:"version"`
	Prerelease string `json:"prerelease"`
	Commit     string `json:"commit"`
	Date       string `json:"date"`
	Go         string `json:"go"`
	Platform   string `json:"platform"`
}

// Get returns the description of this build.
func Get() Info {
	info := Info{Version: Version, Prerelease: Prerelease, Commit: Commit, Date: Date, Go: runtime.Version(),
		Platform: runtime.GOOS + "/" + runtime.GOARCH}
	if build, ok := debug.ReadBuildInfo(); ok && info.Commit == "" {
		if build.Main.Sum != "" { // of `go install`: a tag, or a pseudo-version that ends with the commit
			info.Commit = build.Main.Version
		}
		for _, s := range build.Settings {
			switch s.Key {
			case "vcs.revision":
				info.Commit = s.Value
			case "vcs.time":
				info.Date = s.Value
			case "vcs.modified":
				if s.Value == "true" {
					info.Commit += "+changes"
				}
			}
		}
	}
	return info
}

// Number returns the semantic version, for example 1.2.0 or 1.3.0-dev.
func Number() string {
	if Prerelease == "" {
		return Version
	}
	return Version + "-" + Prerelease
}

// String returns the description in one line.
func (i Info) String() string {
	number := i.Version
	if i.Prerelease != "" {
		number += "-" + i.Prerelease
	}
	var details []string
	for _, s := range []string{i.Commit, i.Date, i.Go, i.Platform} {
		if s != "" {
			details = append(details, s)
		}
	}
	return "Kilonova " + number + " (" + strings.Join(details, ", ") + ")"
}
