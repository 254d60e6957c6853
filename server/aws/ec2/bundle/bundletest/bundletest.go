// Package bundletest makes bundles for tests.
package bundletest

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha1" //nolint:gosec // the format has it
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// Make returns the parts and disk.manifest.xml, by their names, of a bundle whose tar has the files. The
// manifest has the size of the first one.
func Make(t testing.TB, to *rsa.PublicKey, files ...[]byte) map[string][]byte {
	var packed bytes.Buffer
	zip := gzip.NewWriter(&packed)
	w := tar.NewWriter(zip)
	for _, data := range files {
		require.NoError(t, w.WriteHeader(&tar.Header{Name: "../disk", Size: int64(len(data))}))
		_, err := w.Write(data)
		require.NoError(t, err)
	}
	require.NoError(t, w.Close())
	require.NoError(t, zip.Close())
	padding := aes.BlockSize - packed.Len()%aes.BlockSize
	data := append(packed.Bytes(), bytes.Repeat([]byte{byte(padding)}, padding)...)
	secret := func() (plain, wrapped []byte) {
		plain = []byte(rand.Text())[:aes.BlockSize]
		//lint:ignore SA1019 the format has this padding
		wrapped, err := rsa.EncryptPKCS1v15(rand.Reader, to, fmt.Appendf(nil, "%x", plain))
		require.NoError(t, err)
		return plain, wrapped
	}
	key, wrappedKey := secret()
	iv, wrappedIV := secret()
	block, err := aes.NewCipher(key)
	require.NoError(t, err)
	cipher.NewCBCEncrypter(block, iv).CryptBlocks(data, data)

	all, list := map[string][]byte{}, ""
	for part := range slices.Chunk(data, 50_001) {
		name := fmt.Sprint("disk.part.", len(all))
		list += fmt.Sprintf(`<part index="%d"><filename>%s</filename><digest algorithm="SHA1">%x</digest></part>`,
			len(all), name, sha1.Sum(part)) //nolint:gosec // see the import
		all[name] = part
	}
	all["disk.manifest.xml"] = fmt.Appendf(nil, `<?xml version="1.0" ?><manifest><version>2007-10-10</version>
		<machine_configuration><architecture>x86_64</architecture></machine_configuration>
		<image><name>disk</name><type>machine</type><size>%d</size>
		<ec2_encrypted_key algorithm="AES-128-CBC">%x</ec2_encrypted_key><ec2_encrypted_iv>%x</ec2_encrypted_iv>
		<parts count="%d">%s</parts></image></manifest>`, len(files[0]), wrappedKey, wrappedIV, len(all), list)
	return all
}
