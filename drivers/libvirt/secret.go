package libvirt

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"

	golibvirt "github.com/digitalocean/go-libvirt"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// keyring has the keys of instances and the secrets of volumes, in memory only. libvirtd forgets them
// when it ends, and calls such as Resume bring none. After a restart of the driver, Recover fills it again.
type keyring struct {
	mu      sync.Mutex
	secrets map[string]domain.Secret // by usage id
	units   map[string]driver.Volume // to which the host logs in, by their domain.UnitPath
}

// setUnits puts volumes in the place of the units of one volume of an instance, or with the volume id ""
// of all.
func (k *keyring) setUnits(id, volumeID string, volumes []driver.Volume) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.units == nil {
		k.units = map[string]driver.Volume{}
	}
	maps.DeleteFunc(k.units, func(path string, v driver.Volume) bool {
		return path == domain.UnitPath(id, &v) && (volumeID == "" || volumeID == v.ID)
	})
	for _, v := range volumes {
		if path := domain.UnitPath(id, &v); path != "" {
			k.units[path] = v
		}
	}
}

// unit returns the volume with a domain.UnitPath, or nil.
func (k *keyring) unit(path string) *driver.Volume {
	k.mu.Lock()
	defer k.mu.Unlock()
	if v, ok := k.units[path]; ok {
		return &v
	}
	return nil
}

// replace puts secrets in the place of those whose usage id has the prefix.
func (k *keyring) replace(prefix string, secrets []domain.Secret) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.secrets == nil {
		k.secrets = map[string]domain.Secret{}
	}
	maps.DeleteFunc(k.secrets, func(usage string, _ domain.Secret) bool { return strings.HasPrefix(usage, prefix) })
	for _, secret := range secrets {
		k.secrets[secret.Usage] = secret
	}
}

// find returns the secrets whose usage id has the prefix.
func (k *keyring) find(prefix string) (secrets []domain.Secret) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for usage, secret := range k.secrets {
		if strings.HasPrefix(usage, prefix) {
			secrets = append(secrets, secret)
		}
	}
	return secrets
}

// supplySecrets is setSecrets for a whole instance, with its key. If the spec has no key, the host keeps
// its own: after a restore of the cluster, that is the last copy.
func (h *host) supplySecrets(ctx context.Context, spec *driver.InstanceSpec) error {
	own := domain.KeySecrets(spec)
	if own == nil {
		own = h.keys.find(domain.KeyPrefix(spec.InstanceID))
	}
	return h.replaceSecrets(ctx, spec.InstanceID, "", spec.Volumes, own, true)
}

// setSecrets makes the secrets of volumes the only ones that the driver and libvirtd have for one
// volume of an instance, or with the volume id "" for the whole instance. The caller holds its lock.
func (h *host) setSecrets(ctx context.Context, id, volumeID string, volumes ...driver.Volume) error {
	return h.replaceSecrets(ctx, id, volumeID, volumes, nil, false)
}

// replaceSecrets with keepKey leaves the key of the instance in libvirtd, which may outlive the keyring.
func (h *host) replaceSecrets(ctx context.Context, id, volumeID string, volumes []driver.Volume,
	own []domain.Secret, keepKey bool) error {
	secrets, err := domain.Secrets(id, volumes...)
	if err != nil {
		return err
	}
	secrets = append(secrets, own...)
	prefix := domain.SecretPrefix(id, volumeID)
	needed := len(secrets) > 0 || len(h.keys.find(prefix)) > 0
	h.keys.replace(prefix, secrets)
	h.keys.setUnits(id, volumeID, volumes)
	err = do(ctx, h.link, describe("remove secrets of", id), func(s *session) error {
		defined, _, err := s.ConnectListAllSecrets(1, golibvirt.ConnectListSecretsEphemeral)
		for _, old := range defined {
			wanted := slices.ContainsFunc(secrets, func(s domain.Secret) bool { return s.Usage == old.UsageID }) ||
				keepKey && strings.HasPrefix(old.UsageID, domain.KeyPrefix(id))
			if err == nil && !wanted && strings.HasPrefix(old.UsageID, prefix) {
				err = s.SecretUndefine(old)
			}
		}
		return err
	})
	// libvirtd may lack its driver for secrets, and virtsecretd may be stopped. Most guests need neither.
	if err != nil && needed && !isKind(err, driver.KindNotSupported) {
		return err
	}
	return h.defineSecrets(ctx, id)
}

// defineSecrets gives libvirtd the secrets that the keyring has for an instance, and the key of the
// pool if that has one of its disks. The caller holds its lock.
func (h *host) defineSecrets(ctx context.Context, id string) error {
	secrets, p := h.keys.find(domain.SecretPrefix(id, "")), h.storage.pool
	if slices.ContainsFunc(diskRoles, func(role domain.Role) bool { return p.find(id, role) != nil }) {
		key, err := p.Key()
		if err != nil {
			return err
		}
		secrets = append(secrets, domain.PoolSecret(id, key))
	}
	for _, secret := range secrets {
		if _, err := h.defineSecret(ctx, id, secret); err != nil {
			return err
		}
	}
	return nil
}

func (h *host) defineSecret(ctx context.Context, id string, secret domain.Secret) (golibvirt.Secret, error) {
	return call(ctx, h.link, describe("define a secret of", id), func(s *session) (golibvirt.Secret, error) {
		defined, err := s.SecretDefineXML(secret.XML, 0)
		if err != nil {
			return defined, err
		}
		return defined, s.SecretSetValue(defined, secret.Value, 0)
	})
}
