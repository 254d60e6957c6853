package config

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/command/agent/config/configtest"
	"github.com/kilonova-cloud/kilonova/server/backup/target"
)

// backupFile writes a server's configuration with this content of the backup block.
func backupFile(t *testing.T, block string) (dir, path string) {
	dir = t.TempDir()
	configtest.WriteFile(t, dir, "pass", "hunter2\r\n")
	return dir, configtest.WriteFile(t, dir, "a.hcl", "data_dir = \"DIR/data\"\nserver {\nenabled = true\n"+
		"bootstrap_expect = 1\nbackup {\n"+block+"\n}\n}\n")
}

func targetBlock(name, settings string) string {
	return "target \"" + name + "\" {\npassphrase_file = \"DIR/pass\"\n" + settings + "\n}\n"
}

var (
	nearTarget = targetBlock("near", `dir = "DIR/near/"`)
	farTarget  = targetBlock("far", "endpoint = \"https://s3.example.org\"\nbucket = \"b\"\naccess_key = \"a\"\n"+
		"secret_key = \"s\"\nprefix = \"p/\"\nread_only = true")
)

func TestBackupTargetOptions(t *testing.T) {
	t.Parallel()
	dir, path := backupFile(t, farTarget+nearTarget)
	conf, problems := load(t, "-config", path)
	require.Empty(t, problems)
	require.Equal(t, "near", conf.Server.Backup.DefaultTarget)
	require.Equal(t, []target.Options{
		{Name: "far", Passphrase: []byte("hunter2"), ReadOnly: true, S3: &target.S3Options{
			Endpoint: "https://s3.example.org", Bucket: "b", Region: "us-east-1", Prefix: "p/", AccessKey: "a",
			SecretKey: "s", PathStyle: true}},
		{Name: "near", Dir: filepath.Join(dir, "near"), Passphrase: []byte("hunter2")},
	}, conf.Server.Backup.TargetOptions())
}

func TestBackupProblems(t *testing.T) {
	t.Parallel()
	for block, want := range map[string]string{
		targetBlock("a", ""):                                "missing place",
		targetBlock("a", `dir = "x"`):                       "want an absolute path",
		targetBlock("a", "dir = \"DIR\"\nbucket = \"b\""):   "bucket: conflicts with dir",
		targetBlock("a", `bucket = "b"`):                    "missing keys",
		targetBlock("a", `endpoint = "s3.example.org"`):     "is no URL of an S3 server",
		targetBlock("a", "bucket = \"b\"\nprefix = \"/p\""): "invalid prefix",
		`target "a" { dir = "DIR" }`:                        "passphrase_file: missing",
		nearTarget + targetBlock("b", `dir = "DIR/b"`):      "several writable targets (want one of near, b)",
		nearTarget + targetBlock("b", `dir = "DIR/near"`):   `the same place as the target "near"`,
		nearTarget + farTarget + `default_target = "far"`:   `read-only target "far" (want one of near)`,
		farTarget + `default_target = "far"`:                "has no effect",
		"bandwidth_mib = -1":                                "invalid value -1",
	} {
		_, path := backupFile(t, block)
		_, problems := load(t, "-config", path)
		require.ErrorContains(t, problems, want)
	}
}

func TestBackupPassphraseFiles(t *testing.T) {
	t.Parallel()
	for _, content := range []string{"p ä", "p ä\n", "p ä\r\n\r\n", "\ufeffp ä\r\n",
		"\xff\xfep\x00 \x00\xe4\x00\r\x00\n\x00", "\xfe\xff\x00p\x00 \x00\xe4"} {
		got, err := passphraseOf([]byte(content))
		require.NoError(t, err)
		require.Equal(t, "p ä", got)
	}
	for _, content := range []string{"", " \n", "\ufeff", "a\nb", "p\xe4", "a\x00", "\xff\xfep\x00\n"} {
		_, err := passphraseOf([]byte(content))
		require.Error(t, err, "%q", content)
	}
}

func TestLoadBackupTarget(t *testing.T) {
	t.Parallel()
	lost := "target \"lost\" {\ndir = \"DIR/lost\"\npassphrase_file = \"DIR/none\"\nread_only = true\n}\n"
	dir, path := backupFile(t, lost+farTarget+nearTarget)
	for name, want := range map[string]string{"": "near", "far": "far"} {
		o, err := LoadBackupTarget(path, name)
		require.NoError(t, err)
		require.Equal(t, want, o.Name)
		require.Equal(t, "hunter2", string(o.Passphrase))
	}
	require.NoDirExists(t, filepath.Join(dir, "data"))
	_, err := LoadBackupTarget(path, "lost")
	require.ErrorContains(t, err, "passphrase_file")
	_, err = LoadBackupTarget(path, "other")
	require.ErrorContains(t, err, "want one of lost, far, near")

	_, err = LoadBackupTarget(configtest.WriteFile(t, dir, "b.hcl", "server {\nbackup {\n"+farTarget+"}\n}\n"), "")
	require.NoError(t, err)
	_, err = LoadBackupTarget(configtest.WriteFile(t, dir, "c.hcl", ""), "")
	require.ErrorContains(t, err, "no backup target")
}

func TestLocalTargetIsCreatedOnce(t *testing.T) {
	t.Parallel()
	conf := &Config{Name: "one", DataDir: t.TempDir()}
	first, err := conf.OpenLocalBackupTarget()
	require.NoError(t, err)
	require.Equal(t, "local-one", first.Name)
	require.NoError(t, os.Remove(first.Dir))
	second, err := conf.OpenLocalBackupTarget()
	require.NoError(t, err)
	require.Equal(t, first, second)
	require.NoDirExists(t, first.Dir)
}
