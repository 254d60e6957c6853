package guestdata

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Headers that the metadata proxies of an external Neutron add to the requests of guests, in the
// form of http.Header's keys.
const (
	headerInstance          = "X-Instance-Id"
	headerInstanceSignature = "X-Instance-Id-Signature"
	headerProject           = "X-Tenant-Id"
	headerProvider          = "X-Metadata-Provider" // of load balancers
)

// Proxied says which guest a request of an external Neutron's metadata proxy comes from.
type Proxied struct {
	InstanceID structs.InstanceID
	ProjectID  structs.ProjectID
}

// IsProxied reports whether a request has a header that only metadata proxies send.
func IsProxied(header map[string][]string) bool {
	return len(header[headerInstance])+len(header[headerInstanceSignature])+len(header[headerProvider]) > 0
}

// CheckProxied verifies the headers of a metadata proxy. A missing or repeated header is
// KindInvalid, and a wrong signature KindForbidden. Without a secret all signatures are wrong,
// because anybody could sign. The caller compares the project with that of the instance, and
// answers 404 if they differ.
func CheckProxied(header map[string][]string, secret string) (*Proxied, error) {
	if len(header[headerProvider]) > 0 {
		return nil, structs.Errorf(structs.KindInvalid, "X-Metadata-Provider is not supported (want X-Instance-ID)")
	}
	instance, err := single(header, headerInstance)
	if err != nil {
		return nil, err
	}
	project, err := single(header, headerProject)
	if err != nil {
		return nil, err
	}
	if err := checkSignature(header, instance, secret); err != nil {
		return nil, err
	}
	return &Proxied{InstanceID: structs.InstanceID(instance), ProjectID: structs.ProjectID(project)}, nil
}

// single returns the value of a header that must occur exactly once.
func single(header map[string][]string, name string) (string, error) {
	switch values := header[name]; {
	case len(values) == 0 || values[0] == "":
		return "", structs.Errorf(structs.KindInvalid, "%s header is missing from request.", name)
	case len(values) > 1 || strings.Contains(values[0], ","): // proxies may join repeated headers
		return "", structs.Errorf(structs.KindInvalid, "Multiple %s headers found within request.", name)
	default:
		return values[0], nil
	}
}

// checkSignature compares a header with the signature of a value: the hexadecimal HMAC-SHA256.
func checkSignature(header map[string][]string, value, secret string) error {
	mac := hmac.New(sha256.New, []byte(secret))
	mac.Write([]byte(value))
	want := hex.EncodeToString(mac.Sum(nil))
	signature, err := single(header, headerInstanceSignature)
	if err != nil {
		return err
	}
	if secret == "" || !hmac.Equal([]byte(signature), []byte(want)) {
		return structs.Errorf(structs.KindForbidden, "Invalid proxy request signature.")
	}
	return nil
}
