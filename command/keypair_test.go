package command

import (
	"crypto/ed25519"
	"encoding/pem"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/crypto/ssh"
)

func TestKeypairs(t *testing.T) {
	newCloud(t).login()
	_, private, err := ed25519.GenerateKey(nil)
	require.NoError(t, err)
	public, err := ssh.NewPublicKey(private.Public())
	require.NoError(t, err)
	block, err := ssh.MarshalPrivateKey(private, "")
	require.NoError(t, err)
	key := strings.TrimSpace(string(ssh.MarshalAuthorizedKey(public)))
	create := func(name, text string) result {
		return runWith(t, t.Context(), text, "keypair", "create", "-t", "{{.public_key}}", name, "-")
	}
	for text, reason := range map[string]string{"": "is empty", " \r\n": "is empty", "words": "is invalid",
		string(pem.EncodeToMemory(block)): "is a private key", strings.Repeat("a", 1<<20): "too large"} {
		r := create("bad", text)
		require.Equal(t, ExitFailed, r.code)
		require.Contains(t, r.err, reason)
	}
	require.Contains(t, run(t, "keypair", "create", "mine", "absent.pub").err, "ssh-keygen")
	r := create("my key", "\ufeff"+key+"\r\n")
	require.Equal(t, key, strings.TrimSpace(r.out), r.err)
	require.Contains(t, run(t, "keypair", "list").out, "my key")
	require.Zero(t, run(t, "keypair", "delete", "my key").code)
	require.Empty(t, create("me@laptop.home", key).err)
	do(t, "keypair delete me@laptop.home")
	require.Equal(t, "[]", strings.TrimSpace(run(t, "keypair", "list", "-json").out))
}

// Without other credentials, commands use those of `kilonova init`, but only for its own cloud.
func TestCloudOfThisMachine(t *testing.T) {
	c := newCloud(t)
	c.login()
	clearEnvironment(t)
	require.Contains(t, run(t, "keypair", "list").err, "no credentials")
	require.NoError(t, os.WriteFile(machineClouds, []byte(`clouds: {kilonova-admin: {auth: {auth_url: "`+c.url+
		`/identity/v3", username: admin, password: secret, project_name: admin, domain_name: Default}}}`), 0o600))
	require.Empty(t, run(t, "keypair", "list").err)
	require.Contains(t, run(t, "keypair", "list", "-address", c.url).err, "no credentials")
	text, err := os.ReadFile(machineClouds)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(machineClouds, []byte(strings.Replace(string(text), "secret", "old", 1)), 0o600))
	require.Contains(t, run(t, "keypair", "list").err, "those in "+machineClouds)
}
