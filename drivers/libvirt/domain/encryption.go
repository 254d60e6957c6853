package domain

import (
	"slices"

	"libvirt.org/go/libvirtxml"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// ownSecrets stands in the usage ids of an instance's own secrets where others have the id of a volume.
const ownSecrets = ".own"

// Encrypted reports whether the flavor or image of an instance asks for encrypted local disks.
func Encrypted(spec *driver.InstanceSpec) bool {
	return newRequest(&Plan{Spec: spec}).agreed("ephemeral_encryption").isTrue()
}

// DiskSecret returns Disk.Secret for the encrypted disks of an instance.
func DiskSecret(instanceID string) string { return secretUUID(instanceID, ownSecrets, secretLUKS) }

// EncryptedFile returns a qcow2 file with LUKS that only qemu-img opens, so libvirt has no secret for it.
func EncryptedFile(path string, key []byte) *Disk {
	return &Disk{Path: path, Format: "qcow2", Secret: "none", Key: key}
}

// KeyPrefix begins the usage ids of the secrets that have the key of an instance.
func KeyPrefix(instanceID string) string { return SecretPrefix(instanceID, ownSecrets) }

// KeySecrets returns the secrets by which QEMU and swtpm get the key of an instance, if it has one.
func KeySecrets(spec *driver.InstanceSpec) []Secret {
	if len(spec.Key) == 0 {
		return nil
	}
	return []Secret{newSecret(spec.InstanceID, ownSecrets, secretLUKS, spec.Key),
		newSecret(spec.InstanceID, ownSecrets, secretTPM, spec.Key)}
}

// ScratchSecret returns the secret with the key of temporary copies of an instance's disks, and its UUID.
func ScratchSecret(instanceID string, key []byte) (Secret, string) {
	const owner = ".scratch"
	return newSecret(instanceID, owner, secretLUKS, key), secretUUID(instanceID, owner, secretLUKS)
}

func luks(secret string) *libvirtxml.DomainDiskEncryption {
	return &libvirtxml.DomainDiskEncryption{Format: "luks",
		Secrets: []libvirtxml.DomainDiskSecret{{Type: "passphrase", UUID: secret}}}
}

// checkDiskEncryption refuses a guest unless each disk that it writes is encrypted as it asks.
func (b *builder) checkDiskEncryption() {
	v := b.agreed("ephemeral_encryption")
	b.agreed("ephemeral_encryption_format").oneOf("luks")
	if v.isTrue() && len(b.Spec.Key) == 0 {
		v.refuse("the instance has no key")
	}
	for _, d := range b.Disks {
		written := slices.Contains([]Role{Root, Ephemeral, Ephemeral1, Swap, Rescue}, d.Role)
		if written && (d.Secret != "") != v.isTrue() {
			b.fail("the encryption of the %s disk cannot be turned on or off", d.Role)
		}
	}
}

// tpmEncryption returns the secret for the state of the guest's TPM, or nil if that is in the clear.
func (b *builder) tpmEncryption() *libvirtxml.DomainTPMBackendEncryption {
	v := b.flavor("hw:tpm_secret_security")
	security := v.oneOf("host", "deployment")
	if len(b.Spec.Key) > 0 && !b.ClearTPM {
		return &libvirtxml.DomainTPMBackendEncryption{Secret: secretUUID(b.Spec.InstanceID, ownSecrets, secretTPM)}
	}
	if b.LockedTPM {
		b.fail("the state of the TPM is encrypted, and the cluster does not have its key")
	}
	if security == "deployment" {
		v.refuse("the instance was not created with an encrypted TPM (want host)")
	}
	return nil
}
