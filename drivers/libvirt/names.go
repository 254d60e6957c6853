package libvirt

import (
	"context"
	"strings"
	"uuid"

	golibvirt "github.com/digitalocean/go-libvirt"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// The name of every domain that the driver defines has one of these prefixes.
const (
	numberedPrefix = "instance-"
	domainPrefix   = "kilonova-"
)

// domainName is the name of a domain whose numbered name is missing or taken, as by a guest of another
// cluster.
func domainName(instanceID string) string { return domainPrefix + instanceID }

// nameFor returns the name of an instance's domain. A domain that exists cannot be given another.
func (h *host) nameFor(ctx context.Context, spec *driver.InstanceSpec) (string, error) {
	return call(ctx, h.link, describe("choose a name for", spec.InstanceID), func(s *session) (string, error) {
		own, err := s.DomainLookupByUUID(golibvirt.UUID(uuid.MustParse(spec.InstanceID)))
		if !golibvirt.IsNotFound(err) {
			return own.Name, err
		}
		if strings.HasPrefix(spec.HypervisorName, numberedPrefix) {
			if _, err := s.DomainLookupByName(spec.HypervisorName); golibvirt.IsNotFound(err) {
				return spec.HypervisorName, nil
			}
		}
		return domainName(spec.InstanceID), nil
	})
}

// isInstanceID says whether an id can name a guest of ours: a uuid in its canonical form, which
// libvirt keeps unchanged.
func isInstanceID(id string) bool {
	parsed, err := uuid.Parse(id)
	return err == nil && parsed.String() == id
}

// instanceOf returns the instance id of a domain, or "" if its name shows that it is not
// one of this driver's.
func instanceOf(domain golibvirt.Domain) string {
	id := uuid.UUID(domain.UUID).String()
	if domain.Name != domainName(id) && !strings.HasPrefix(domain.Name, numberedPrefix) {
		return ""
	}
	return id
}
