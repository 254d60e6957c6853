package drivermanager

import (
	"strings"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// withSingleKeys returns a spec in which each SSH key is an entry of PublicKeys. A key pair may have
// one on each line, but drivers take an entry with several lines for a certificate.
func withSingleKeys(spec *driver.InstanceSpec) *driver.InstanceSpec {
	split := *spec
	split.PublicKeys = nil
	for _, text := range spec.PublicKeys {
		keys := strings.Split(strings.TrimSpace(text), "\n")
		if len(keys) == 1 || strings.Contains(text, "-----BEGIN ") {
			keys = []string{text}
		}
		split.PublicKeys = append(split.PublicKeys, keys...)
	}
	return &split
}
