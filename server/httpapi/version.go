package httpapi

import (
	"fmt"
	"net/http"
	"strconv"
	"strings"

	"github.com/kilonova-cloud/kilonova/server/httpapi/schema"
)

// Microversion is the minor number of a service's API version: 53 is Compute's 2.53. 0 in a Route
// means unbounded.
type Microversion = schema.Microversion

// Versioning is a service's range of microversions, its version headers and the messages for
// versions that it refuses.
type Versioning struct {
	Type         string // in OpenStack-API-Version: "compute"
	Alias        string // another name that requests may use for Type, or ""
	LegacyHeader string // "X-OpenStack-Nova-API-Version", or ""
	Major        int    // 2
	Min, Max     Microversion

	// Vary are the values of the Vary headers; nil means the names of the version headers.
	Vary []string
	// Malformed and Unsupported return the messages of the 400 and the 406 for a version; nil are
	// those that Nova, Cinder and Manila share.
	Malformed, Unsupported func(requested string) string
}

const standardVersionHeader = "Openstack-Api-Version" // in http.Header's canonical form

// Text returns a microversion with the major number: "2.53".
func (v *Versioning) Text(m Microversion) string {
	return strconv.Itoa(v.Major) + "." + strconv.Itoa(int(m))
}

// requested returns the version that the request's headers ask for, or "". The standard header may
// list several services. The last entry for this service wins, also over the legacy header
// (api-guide, Microversions).
func (v *Versioning) requested(h http.Header) string {
	lines := h[standardVersionHeader]
	for i := len(lines) - 1; i >= 0; i-- {
		parts := strings.Split(lines[i], ",")
		for j := len(parts) - 1; j >= 0; j-- {
			service, version, ok := strings.Cut(strings.TrimSpace(parts[j]), " ")
			if ok && (strings.EqualFold(service, v.Type) || strings.EqualFold(service, v.Alias)) {
				return strings.TrimSpace(version)
			}
		}
	}
	if v.LegacyHeader != "" {
		return strings.TrimSpace(h.Get(v.LegacyHeader))
	}
	return ""
}

// versionError refuses the requested version. echo is the version in the response's headers; ""
// leaves the headers out.
type versionError struct {
	status  int
	message string
	echo    string
}

// negotiate returns the microversion of a request.
func (v *Versioning) negotiate(h http.Header) (Microversion, *versionError) {
	requested := v.requested(h)
	switch requested {
	case "":
		return v.Min, nil
	case "latest":
		return v.Max, nil
	}
	major, minor, ok := parseVersion(requested)
	if !ok {
		return 0, &versionError{status: http.StatusBadRequest, message: v.malformed(requested)}
	}
	if major != v.Major || minor < int(v.Min) || minor > int(v.Max) {
		return 0, &versionError{status: http.StatusNotAcceptable, message: v.unsupported(requested), echo: requested}
	}
	return Microversion(minor), nil
}

func (v *Versioning) malformed(requested string) string {
	if v.Malformed != nil {
		return v.Malformed(requested)
	}
	return fmt.Sprintf("API Version String %s is of invalid format. Must be of format MajorNum.MinorNum.", requested)
}

func (v *Versioning) unsupported(requested string) string {
	if v.Unsupported != nil {
		return v.Unsupported(requested)
	}
	return fmt.Sprintf("Version %s is not supported by the API. Minimum is %s and maximum is %s.", requested,
		v.Text(v.Min), v.Text(v.Max))
}

// parseVersion reads MAJOR.MINOR without signs or leading zeros.
func parseVersion(s string) (major, minor int, ok bool) {
	a, b, found := strings.Cut(s, ".")
	if !found || !digits(a) || !digits(b) || a[0] == '0' || len(b) > 1 && b[0] == '0' {
		return 0, 0, false
	}
	major, err1 := strconv.Atoi(a)
	minor, err2 := strconv.Atoi(b)
	return major, minor, err1 == nil && err2 == nil
}

func digits(s string) bool {
	for i := range len(s) {
		if s[i] < '0' || s[i] > '9' {
			return false
		}
	}
	return s != "" && len(s) < 10
}

// setHeaders puts the version into the response's headers.
func (v *Versioning) setHeaders(h http.Header, version string) {
	h[standardVersionHeader] = []string{v.Type + " " + version}
	if v.LegacyHeader != "" {
		h.Set(v.LegacyHeader, version)
	}
	if v.Vary != nil {
		h["Vary"] = append(h["Vary"], v.Vary...)
		return
	}
	h.Add("Vary", "OpenStack-API-Version")
	if v.LegacyHeader != "" {
		h.Add("Vary", v.LegacyHeader)
	}
}
