package compute

import (
	"unicode/utf8"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// checkFiles compares injected files with the quota in Nova's order: their number, the longest
// path, the largest contents. Paths count in characters, as in Nova's code. Contents count decoded,
// as Nova's API reference says; its code counts the base64 text.
func checkFiles(limits settings.QuotaLimits, files []instances.InjectedFile) error {
	var path, contents int64
	for _, f := range files {
		path, contents = max(path, int64(utf8.RuneCountInString(f.Path))), max(contents, int64(len(f.Contents)))
	}
	over := func(limit, n int64) bool { return limit >= 0 && n > limit }
	switch {
	case over(limits.InjectedFiles, int64(len(files))):
		return structs.Errorf(structs.KindQuota, "Personality file limit exceeded")
	case over(limits.InjectedPathBytes, path):
		return structs.Errorf(structs.KindQuota, "Personality file path exceeds maximum %d", limits.InjectedPathBytes)
	case over(limits.InjectedFileBytes, contents):
		return structs.Errorf(structs.KindQuota, "Personality file content exceeds maximum %d",
			limits.InjectedFileBytes)
	}
	return nil
}
