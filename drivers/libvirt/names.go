package libvirt

import (
	golibvirt "github.com/digitalocean/go-libvirt"
	"github.com/google/uuid"
)

// domainPrefix begins the name of every domain that the driver defines.
const domainPrefix = "kilonova-"

// domainName is a function of the instance id alone: whoever knows the instance finds the domain.
func domainName(instanceID string) string { return domainPrefix + instanceID }

// isInstanceID says whether an id can name a guest of ours: a uuid in its canonical form, which
// libvirt keeps unchanged.
func isInstanceID(id string) bool {
	parsed, err := uuid.Parse(id)
	return err == nil && parsed.String() == id
}

// instanceOf returns the instance id of a domain, or "" when the domain is not one of this driver's
// kind.
func instanceOf(domain golibvirt.Domain) string {
	id := uuid.UUID(domain.UUID).String()
	if domain.Name != domainName(id) {
		return ""
	}
	return id
}
