package hardware

// EncryptsTPM is the trait of hosts that encrypt the state of a TPM with the key of its instance.
const EncryptsTPM = "COMPUTE_SECURITY_TPM_SECRET_SECURITY_DEPLOYMENT"

// EncryptsImages is the trait of hosts that write and boot encrypted images; see driver.TraitEncryptedImages.
const EncryptsImages = "CUSTOM_ENCRYPTED_IMAGES"

// Encrypted reports whether the flavor or the image asks for encrypted local disks.
func (in Input) Encrypted() bool {
	return (&parser{Input: in}).agreed("ephemeral_encryption") == "true"
}
