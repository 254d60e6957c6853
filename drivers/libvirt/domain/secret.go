package domain

import (
	"encoding/base64"

	"libvirt.org/go/libvirtxml"

	"github.com/kilonova-cloud/kilonova/internal/uuids"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// libvirt's names of the uses of secrets.
const (
	secretLUKS  = "volume"
	secretCeph  = "ceph"
	secretISCSI = "iscsi"
	secretTPM   = "vtpm"
)

// Secret is a libvirt secret that a disk or a TPM names. Never log Value.
type Secret struct {
	// Usage is libvirt's usage id. It begins with SecretPrefix.
	Usage string
	// XML defines the secret. libvirt keeps it in memory only, and shows it to no client.
	XML   string
	Value []byte
}

// SecretPrefix begins the usage ids of the secrets of a volume of an instance, or with "" of all its
// volumes.
func SecretPrefix(instanceID, volumeID string) string {
	if volumeID == "" {
		return "/kilonova/" + instanceID + "/"
	}
	return SecretPrefix(instanceID, "") + volumeID + "/"
}

// secretUUID is the same on every host, so that a domain finds its secrets after a migration.
func secretUUID(instanceID, volumeID, kind string) string {
	return uuids.Derive(uuids.URL, SecretPrefix(instanceID, volumeID)+kind)
}

// SecretUUIDs returns the UUIDs of all secrets that the domain of an instance can name.
func SecretUUIDs(spec *driver.InstanceSpec) (all []string) {
	owners := []string{ownSecrets}
	for _, v := range spec.Volumes {
		owners = append(owners, v.ID)
	}
	for _, owner := range owners {
		for _, kind := range []string{secretLUKS, secretCeph, secretISCSI, secretTPM} {
			all = append(all, secretUUID(spec.InstanceID, owner, kind))
		}
	}
	return all
}

func newSecret(instanceID, volumeID, kind string, value []byte) Secret {
	id := SecretPrefix(instanceID, volumeID) + kind
	usage := &libvirtxml.SecretUsage{Type: kind}
	switch kind {
	case secretLUKS:
		usage.Volume = id
	case secretISCSI:
		usage.Target = id
	default:
		usage.Name = id
	}
	text, _ := (&libvirtxml.Secret{Ephemeral: "yes", Private: "yes", Usage: usage, // strings cannot fail
		UUID: secretUUID(instanceID, volumeID, kind)}).Marshal()
	return Secret{Usage: id, XML: text, Value: value}
}

// Secrets returns the secrets that the volumes of an instance need. Errors: ErrInvalid.
func Secrets(instanceID string, volumes ...driver.Volume) ([]Secret, error) {
	var secrets []Secret
	for _, v := range volumes {
		add := func(kind string, value []byte) { secrets = append(secrets, newSecret(instanceID, v.ID, kind, value)) }
		if v.Encryption != nil {
			add(secretLUKS, v.Encryption.Passphrase)
		}
		if v.ISCSI != nil && v.ISCSI.User != "" {
			add(secretISCSI, []byte(v.ISCSI.Password))
		}
		if v.RBD != nil && v.RBD.User != "" {
			key, err := base64.StdEncoding.DecodeString(v.RBD.Key)
			if err != nil || len(key) == 0 {
				return nil, invalid("volume %s: invalid key of Ceph user %s (want base64, as ceph auth get-key "+
					"prints it)", v.ID, v.RBD.User)
			}
			add(secretCeph, key)
		}
	}
	return secrets, nil
}
