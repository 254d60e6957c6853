//go:build !quick

package compute

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestFormsOfPublicKeys(t *testing.T) {
	t.Parallel()
	const data = "AAAAC3NzaC1lZDI1NTE5AAAAIA8FIhjWOnf5yb7BmAM+dDsv3e8r7LXhRRcVWKUOqGcd"
	const key = "ssh-ed25519 " + data + " me"
	const second = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIB8FIhjWOnf5yb7BmAM+dDsv3e8r7LXhRRcVWKUOqGcd"
	const both = key + "\n" + second
	want, err := fingerprint(keypairSSH, key)
	require.NoError(t, err)
	for text, stored := range map[string]string{key + "\r\n": key + "\r\n", "\ufeff" + key + "\r\n": key,
		both + "\n": both + "\n", key + "\n\n# yours\n" + second: both, key + "\r\n\ufeff" + second: both,
		"# mine\r\n\r\n" + key + "\r\n# end": key} {
		require.Equal(t, stored, bareSSHKey(text))
		have, err := fingerprint(keypairSSH, stored)
		require.NoError(t, err)
		require.Equal(t, want, have)
	}
	for _, c := range [][2]string{
		{" \n# nothing\n", "is empty"},
		{key + "\n" + key[:40] + "\n" + key, "key 2: the data of the key is incomplete"},
		{key + "\n-----BEGIN OPENSSH PRIVATE KEY-----\n" + data, "key 2: this is a private key"},
		{key[:40] + "\n" + key[40:], "line breaks"},
		{key[:40], "incomplete"},
		{"ssh-rsa " + data, "not of the type"},
		{data, "want the type"},
		{`from="10.0.0.0/8" ` + key, "options"},
		{"ssh-dss AAAAB3NzaC1kc3M=", "DSA"},
		{"---- BEGIN SSH2 PUBLIC KEY ----\n" + data, "ssh-keygen -i -f"},
		{"-----BEGIN PUBLIC KEY-----\n" + data, "-m PKCS8"},
		{"-----BEGIN RSA PUBLIC KEY-----\n" + data, "-m PEM"},
		{"-----BEGIN OPENSSH PRIVATE KEY-----\n" + data, "private key"},
		{"PuTTY-User-Key-File-3: ssh-ed25519\n" + data, "private key"},
		{strings.Join(strings.Split(key, ""), "\x00"), "UTF-16"},
		{key + "\rmore", "U+000D"},
	} {
		_, err := fingerprint(keypairSSH, bareSSHKey(c[0]))
		require.ErrorContains(t, err, "Keypair data is invalid: failed to generate fingerprint: ", c[0])
		require.ErrorContains(t, err, c[1], c[0])
		require.NotContains(t, err.Error(), data[:12])
	}
}
