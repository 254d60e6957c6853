//go:build e2e

package e2e

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
)

// awsTools runs conda-forge's clients, which `scripts/deps/install aws` puts into build/aws, in a directory of
// their own. They know no other endpoint, and probe no metadata address.
type awsTools struct {
	t           *testing.T
	prefix, dir string
	env         []string
}

// newAWSTools sets the clients up with the profile that `kilonova aws credentials` prints for s's user.
func newAWSTools(t *testing.T, s *stock) *awsTools {
	t.Helper()
	prefix, err := filepath.Abs("../build/aws")
	require.NoError(t, err)
	testtool.Need(t, filepath.Join(prefix, "bin", "aws"))
	bin, err := binary()
	require.NoError(t, err)
	w := &awsTools{t: t, prefix: prefix, dir: t.TempDir(), env: s.env}
	w.write("config", []byte(w.run(bin, "aws", "credentials")))
	exports := w.run(bin, "aws", "credentials", "-env")
	w.env = []string{"HOME=" + w.dir, "PATH=" + filepath.Join(prefix, "bin") + ":/usr/bin:/bin", "LANG=C.UTF-8",
		"AWS_EC2_METADATA_DISABLED=true", "AWS_PAGER=", "AWS_CONFIG_FILE=" + filepath.Join(w.dir, "config"),
		"AWS_PROFILE=kilonova"}
	w.write("exports", []byte(exports))
	return w
}

// useVariables replaces the profile by the variables of `kilonova aws credentials -env`.
func (w *awsTools) useVariables() {
	w.env = strings.Split(w.run("/bin/sh", "-c", ". ./exports && env"), "\n")
}

func (w *awsTools) variable(name string) string {
	for _, v := range w.env {
		if value, ok := strings.CutPrefix(v, name+"="); ok {
			return value
		}
	}
	return ""
}

func (w *awsTools) write(name string, data []byte) {
	path := filepath.Join(w.dir, name)
	require.NoError(w.t, os.MkdirAll(filepath.Dir(path), 0o700))
	require.NoError(w.t, os.WriteFile(path, data, 0o600))
}

func (w *awsTools) try(program string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(w.t.Context(), 15*time.Minute)
	defer cancel()
	if !filepath.IsAbs(program) {
		program = filepath.Join(w.prefix, "bin", program)
	}
	cmd, stderr := exec.CommandContext(ctx, program, args...), &bytes.Buffer{}
	cmd.Dir, cmd.Env, cmd.Stderr = w.dir, w.env, stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s %s: %w\n%s%s", filepath.Base(program), strings.Join(args, " "), err, out, stderr)
	}
	return strings.TrimSpace(string(out)), err
}

func (w *awsTools) run(program string, args ...string) string {
	w.t.Helper()
	out, err := w.try(program, args...)
	require.NoError(w.t, err)
	return out
}

// aws runs a command of the CLI with text as its output. Its arguments are the words of the line.
func (w *awsTools) aws(format string, args ...any) string {
	w.t.Helper()
	return w.run("aws", append(strings.Fields(fmt.Sprintf(format, args...)), "--output", "text")...)
}

func (w *awsTools) refused(code, format string, args ...any) {
	w.t.Helper()
	_, err := w.try("aws", strings.Fields(fmt.Sprintf(format, args...))...)
	require.ErrorContains(w.t, err, code)
}

// await repeats a command until it prints want. The CLI's own waiters pause for 15 seconds.
func (w *awsTools) await(want, format string, args ...any) {
	w.t.Helper()
	eventually(w.t, 3*time.Minute, format, func() error {
		if got := w.aws(format, args...); got != want {
			return fmt.Errorf("it prints %q, not %q", got, want)
		}
		return nil
	})
}

// overBothSchemes runs a test with a development agent by HTTP, and with one by HTTPS.
func overBothSchemes(t *testing.T, test func(t *testing.T, w *awsTools, s *stock)) {
	t.Parallel()
	for scheme, flags := range map[string][]string{"http": nil, "https": {"-tls"}} {
		t.Run(scheme, func(t *testing.T) {
			t.Parallel()
			s := newStock(t, newDev(t, append(flags, "-driver", "fake", "-hosts", "2")...), "kilonova-admin")
			s.quick = true
			test(t, newAWSTools(t, s), s)
		})
	}
}

// TestAWSCommandLine imports a disk from a bucket and runs it. Each API deletes what the other has made.
func TestAWSCommandLine(t *testing.T) {
	overBothSchemes(t, func(t *testing.T, w *awsTools, s *stock) {
		require.Contains(t, w.aws("sts get-caller-identity --query Arn"), ":user/admin")
		w.write("disk.raw", make([]byte, 1<<20))
		w.aws("s3 mb s3://image") // also the path of an API
		w.aws("s3 cp disk.raw s3://image/")
		task := w.aws("ec2 import-image --disk-containers UserBucket={S3Bucket=image,S3Key=disk.raw} --query ImportTaskId")
		const ofTask = "ec2 describe-import-image-tasks --import-task-ids %s --query ImportImageTasks[0].%s"
		w.await("completed", ofTask, task, "Status")
		image := w.aws(ofTask, task, "ImageId")

		ids := w.aws("ec2 run-instances --image-id %s --instance-type m1.tiny --count 10 --tag-specifications "+
			"ResourceType=instance,Tags=[{Key=team,Value=a}] --query Instances[].InstanceId", image)
		require.Len(t, strings.Fields(ids), 10)
		w.await("10", "ec2 describe-instances --instance-ids %s --filters Name=instance-state-name,Values=running "+
			"--query length(Reservations[].Instances[])", ids)
		first := strings.Fields(ids)[0]
		require.Len(t, strings.Fields(w.aws("ec2 describe-instances --page-size 5 --filters Name=tag:team,Values=a "+
			"--query Reservations[].Instances[].InstanceId")), 10)
		w.refused("DryRunOperation", "ec2 terminate-instances --dry-run --instance-ids %s", ids)
		w.aws("ec2 create-tags --resources %s --tags Key=Name,Value=first", first)
		w.aws("ec2 modify-instance-attribute --instance-id %s --disable-api-termination", first)
		_, err := s.try("server", "delete", "first")
		require.ErrorContains(t, err, "protected instance")
		w.aws("ec2 modify-instance-attribute --instance-id %s --no-disable-api-termination", first)
		s.run("server", "delete", "--wait", "first")
		const states = "ec2 describe-instances --instance-ids %s --query Reservations[].Instances[].State.Name"
		require.Equal(t, "terminated", w.aws(states, first))
		w.aws("ec2 terminate-instances --instance-ids %s", ids)
		w.await("", "ec2 describe-volumes --query Volumes[].VolumeId")
		require.Empty(t, strings.TrimSpace(s.run("server", "list", "-f", "value")))

		s.run("volume", "create", "--size", "1", "of-cinder")
		const available = "ec2 describe-volumes --filters Name=status,Values=available --query "
		w.await("1", available+"length(Volumes)")
		w.aws("ec2 delete-volume --volume-id %s", w.aws(available+"Volumes[0].VolumeId"))
		w.await("", "ec2 describe-volumes --query Volumes[].VolumeId")
	})
}

// TestAWSObjectClients has each client store files with awkward names, and read them back. Between them, and
// the two schemes, they send all forms of bodies.
func TestAWSObjectClients(t *testing.T) {
	overBothSchemes(t, func(t *testing.T, w *awsTools, _ *stock) {
		large := make([]byte, 20<<20) // in several parts
		rand.Read(large)
		for name, data := range map[string][]byte{"large": large, "empty": nil, "a b/c+d%20e": []byte("1"),
			"größe/日本語 & <x>?.txt": []byte("2")} {
			w.write("files/"+name, data)
		}
		same := func(dir string) { w.run("/usr/bin/diff", "-r", "files", dir) }
		w.useVariables()
		endpoint, ca := w.variable("AWS_ENDPOINT_URL"), w.variable("AWS_CA_BUNDLE")
		scheme, host, _ := strings.Cut(endpoint, "://")

		w.aws("s3 mb s3://console") // also a path of the server
		w.aws("s3 sync files s3://console/cli")
		w.aws("s3 cp --recursive s3://console/cli s3://console/copy")
		w.aws("s3 sync s3://console/copy by-cli")
		same("by-cli")
		w.run("/usr/bin/curl", "-fsS", "--cacert", cmp.Or(ca, "/dev/null"), "-o", "by-cli/large",
			w.aws("s3 presign s3://console/cli/large"))
		same("by-cli")

		w.env = append(w.env, "RCLONE_CONFIG_K_TYPE=s3", "RCLONE_CONFIG_K_PROVIDER=Other", "RCLONE_CONFIG_K_ENV_AUTH=true",
			"RCLONE_CONFIG_K_ENDPOINT="+endpoint, "RCLONE_S3_UPLOAD_CUTOFF=10M", "SSL_CERT_FILE="+ca,
			"RESTIC_PASSWORD=secret", "RESTIC_REPOSITORY=s3:"+endpoint+"/backups")
		// rclone refuses to start with this variable.
		w.env = slices.DeleteFunc(w.env, func(v string) bool { return strings.HasPrefix(v, "AWS_CA_BUNDLE=") })
		w.run("rclone", "sync", "files", "k:by-rclone")
		w.run("rclone", "check", "files", "k:by-rclone")
		w.run("rclone", "copy", "k:by-rclone", "by-rclone")
		same("by-rclone")
		w.run("rclone", "purge", "k:by-rclone")

		for _, command := range []string{"init", "backup files", "check --read-data", "restore latest --target by-restic",
			"forget --keep-last 1 --prune"} {
			w.run("restic", strings.Fields(command)...)
		}
		same("by-restic/files")

		w.write(".s3cfg", fmt.Appendf(nil, "[default]\nhost_base = %s\nhost_bucket = %[1]s\nuse_https = %t\n"+
			"ca_certs_file = %s\n", host, scheme == "https", ca))
		for _, command := range []string{"mb s3://by-s3cmd", "sync files/ s3://by-s3cmd/", "info s3://by-s3cmd/large",
			"sync s3://by-s3cmd/ by-s3cmd/", "del --recursive --force s3://by-s3cmd", "rb s3://by-s3cmd"} {
			w.run("s3cmd", strings.Fields(command)...)
		}
		same("by-s3cmd")

		w.useVariables()
		w.aws("s3 rb --force s3://console")
		require.Equal(t, "backups", w.aws("s3api list-buckets --query Buckets[].Name"))
	})
}
