package config

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/kilonova-cloud/kilonova/internal/bom"
	"github.com/kilonova-cloud/kilonova/internal/s3client"
	"github.com/kilonova-cloud/kilonova/server/backup/target"
)

const backupPath = "server.backup"

// Backup is the backup block within server: where the backups of instances go. Except for `local`, it is
// the same on every server.
type Backup struct {
	// Limit of each backup's speed in MiB per second; 0 means no limit.
	BandwidthMiB int `hcl:"bandwidth_mib,optional" min:"0" max:"1048576"`
	// Limit of a project's backups in GiB, as they are stored; -1 means no limit.
	QuotaGiB int `hcl:"quota_gib,optional" default:"-1" min:"-1" max:"1073741824"`
	// Target of backups and policies that name none. Required if several targets are writable.
	DefaultTarget string `hcl:"default_target,optional" unset:"the only writable target"`
	// Keep a target in this server's data directory, which is the default if no other is writable.
	// It is not off-site. Its name is `local-` and the agent's name, or `local` with `-dev`.
	// `kilonova init` and `-dev` turn it on.
	Local bool `hcl:"local,optional"`

	Targets []BackupTarget `hcl:"target,block" json:"targets"`
}

// BackupTarget is a target block within backup: a directory or an S3 bucket.
type BackupTarget struct {
	Name string `hcl:"name,label"`
	// Absolute path of an existing directory that all servers mount. Use one below the mount point,
	// so that a missing mount is an error. A target has either `dir` or the settings of S3.
	Dir string `hcl:"dir,optional"`
	// URL of the S3 server, for example `https://s3.example.org`.
	Endpoint string `hcl:"endpoint,optional"`
	// Name of an existing bucket.
	Bucket string `hcl:"bucket,optional"`
	// Region of the bucket.
	Region string `hcl:"region,optional" default:"us-east-1"`
	// Access key.
	AccessKey string `hcl:"access_key,optional"`
	// Secret key. Prefer `secret_key_file`.
	SecretKey string `hcl:"secret_key,optional" secret:"true"`
	// Absolute path of a file with the secret key.
	SecretKeyFile string `hcl:"secret_key_file,optional" json:"-"`
	// Whether the bucket is part of the URL's path (`true`) or of its host name (`false`).
	PathStyle bool `hcl:"path_style,optional" default:"true"`
	// Prefix of the names of all objects, for example `backups/`. Other objects in the bucket are
	// left alone.
	Prefix string `hcl:"prefix,optional"`
	// Absolute path of a file with one line: the passphrase that [encrypts](backup-format.md) the
	// backups. Keep a copy outside of the cloud, because no backup opens without it.
	PassphraseFile string `hcl:"passphrase_file,optional" unset:"required"`
	// Only restore from the target. Set it for the target of another cloud.
	ReadOnly bool `hcl:"read_only,optional"`

	// Passphrase is read from PassphraseFile, on servers only.
	Passphrase string `json:"passphrase" secret:"true"`
}

// TargetOptions returns the options of all targets, in the order of their blocks.
func (b *Backup) TargetOptions() []target.Options {
	var all []target.Options
	for _, t := range b.Targets {
		o := target.Options{Name: t.Name, Dir: t.Dir, Passphrase: []byte(t.Passphrase), ReadOnly: t.ReadOnly}
		if t.Dir == "" {
			o.S3 = &target.S3Options{Endpoint: t.Endpoint, Bucket: t.Bucket, Region: t.Region, Prefix: t.Prefix,
				AccessKey: t.AccessKey, SecretKey: t.SecretKey, PathStyle: t.PathStyle}
		}
		all = append(all, o)
	}
	return all
}

// LoadBackupTarget reads one target from a configuration file or directory; name "" selects the only
// or the default one. It checks no other setting and reads no other target's files, so an agent's
// configuration also serves on another machine. The error is of type Problems.
func LoadBackupTarget(path, name string) (target.Options, error) {
	l := newLoader()
	l.loadFiles([]string{path})
	b := &l.config.Server.Backup
	if b.Local && l.config.DataDir != "" {
		local := l.config.LocalBackupTarget()
		local.Name = "local"
		local.ReadOnly = len(b.Targets) > 0 // so that another one is the default
		b.Targets = append(b.Targets, local)
		name = strings.Replace(name, "local-"+l.config.Name, local.Name, 1)
	}
	if len(l.problems) == 0 {
		if t, err := b.choose(name); err != nil {
			l.problems.add(path, "%v", err)
		} else {
			l.config.Server.Enabled = true // so that the files with secrets are read
			(&resolver{loader: l}).backupTarget(t)
			b.Targets = []BackupTarget{*t}
		}
	}
	if len(l.problems) > 0 {
		l.problems.sort()
		return target.Options{}, l.problems
	}
	return b.TargetOptions()[0], nil
}

func (b *Backup) choose(name string) (*BackupTarget, error) {
	all, writable := b.names()
	switch {
	case len(all) == 0:
		return nil, errors.New(`no backup target (want a block target "NAME" in the block backup in the block server)`)
	case name != "":
	case len(all) == 1:
		name = all[0]
	case b.DefaultTarget != "":
		name = b.DefaultTarget
	case len(writable) == 1:
		name = writable[0]
	default:
		return nil, fmt.Errorf("several backup targets (want -target with one of %s)", strings.Join(all, ", "))
	}
	if i := slices.Index(all, name); i >= 0 {
		return &b.Targets[i], nil
	}
	return nil, fmt.Errorf("unknown backup target %q (want one of %s)", name, strings.Join(all, ", "))
}

func (b *Backup) names() (all, writable []string) {
	for _, t := range b.Targets {
		all = append(all, t.Name)
		if !t.ReadOnly {
			writable = append(writable, t.Name)
		}
	}
	return all, writable
}

// backup leaves DefaultTarget empty only if no target is writable.
func (r *resolver) backup() {
	const path = backupPath + ".default_target"
	b := &r.config.Server.Backup
	places := map[[4]string]string{}
	for i := range b.Targets {
		t := &b.Targets[i]
		r.backupTarget(t)
		place := [4]string{t.Dir, strings.TrimRight(t.Endpoint, "/"), t.Bucket, t.Prefix}
		if first, taken := places[place]; taken && place != [4]string{} {
			r.errorf(labelPath(backupPath+".target", t.Name), "the same place as the target %q (want another dir, "+
				"bucket or prefix)", first)
		}
		places[place] = t.Name
		if b.Local && (t.Name == "local" || strings.HasPrefix(t.Name, "local-")) {
			r.errorf(labelPath(backupPath+".target", t.Name), "the name is reserved for the setting local (want "+
				"another one)")
		}
	}
	_, writable := b.names()
	switch {
	case b.DefaultTarget == "" && len(writable) == 1:
		b.DefaultTarget = writable[0]
	case b.DefaultTarget == "" && len(writable) > 1:
		r.errorf(path, "missing with several writable targets (want one of %s)", strings.Join(writable, ", "))
	case b.DefaultTarget != "" && len(writable) == 0:
		r.errorf(path, "has no effect without a target that is not read_only")
	case b.DefaultTarget != "" && !slices.Contains(writable, b.DefaultTarget):
		r.errorf(path, "unknown or read-only target %q (want one of %s)", b.DefaultTarget, strings.Join(writable, ", "))
	}
}

// backupTarget does not look at the directory: a server must start while its target is away.
func (r *resolver) backupTarget(t *BackupTarget) {
	path := r.labelled(backupPath+".target", t.Name)
	switch {
	case t.Dir != "":
		if r.absolute(JoinPath(path, "dir"), t.Dir) {
			t.Dir = filepath.Clean(t.Dir)
		}
		for _, name := range []string{"endpoint", "bucket", "region", "access_key", "secret_key", "secret_key_file",
			"path_style", "prefix"} {
			if r.isSet(JoinPath(path, name)) {
				r.errorf(JoinPath(path, name), "conflicts with dir (want either a directory or a bucket)")
			}
		}
	case t.Endpoint == "" && t.Bucket == "":
		r.errorf(path, "missing place (want dir with an absolute path, or endpoint and bucket of an S3 server)")
	default:
		r.backupBucket(path, t)
	}
	path = JoinPath(path, "passphrase_file")
	if t.PassphraseFile == "" {
		r.errorf(path, "missing (want the absolute path of a file with the passphrase that encrypts the backups)")
		return
	}
	if !r.absolute(path, t.PassphraseFile) || !r.config.Server.Enabled {
		return
	}
	content, err := os.ReadFile(t.PassphraseFile)
	if err == nil {
		r.secretFile(t.PassphraseFile)
		t.Passphrase, err = passphraseOf(content)
	}
	if err != nil {
		r.errorf(path, "%s: %v", t.PassphraseFile, withoutPath(err))
	}
}

func (r *resolver) backupBucket(path string, t *BackupTarget) {
	if t.AccessKey == "" || (t.SecretKey == "" && t.SecretKeyFile == "") {
		r.errorf(path, "missing keys (want access_key, and secret_key_file with the path of a file that holds the "+
			"secret key)")
	}
	t.SecretKey = r.secret(path, "secret_key", t.SecretKey, t.SecretKeyFile)
	if err := s3client.CheckEndpoint(t.Endpoint); err != nil {
		r.errorf(JoinPath(path, "endpoint"), "%v", err)
	}
	if t.Bucket == "" {
		r.errorf(JoinPath(path, "bucket"), "missing (want the name of an existing bucket)")
	}
	if strings.HasPrefix(t.Prefix, "/") {
		r.errorf(JoinPath(path, "prefix"), `invalid prefix %q (want no slash at its start, for example "backups/")`,
			t.Prefix)
	}
}

// passphraseOf returns the same passphrase whichever editor has saved the file, because after a
// disaster someone types it again. That is also why it refuses what cannot be typed on one line.
func passphraseOf(content []byte) (string, error) {
	decoded, wasUTF16 := bom.Decode(content)
	text := strings.TrimRight(string(decoded), "\r\n")
	truncated := wasUTF16 && len(content)%2 != 0
	switch {
	case strings.TrimSpace(text) == "":
		return "", errors.New("is empty (want a file that holds the passphrase)")
	case truncated || !utf8.ValidString(text) || strings.ContainsAny(text, "\x00\r\n"):
		return "", errors.New("is not one line of text (want UTF-8, for example from `openssl rand -base64 32`)")
	}
	return text, nil
}
