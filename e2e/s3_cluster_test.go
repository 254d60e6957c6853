//go:build e2e

package e2e

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	sdk "github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
)

// s3Key signs requests to S3.
type s3Key sdk.Credentials

// s3KeyOf reads the output of `kilonova aws credentials -env`.
func s3KeyOf(t testing.TB, env string) s3Key {
	value := func(name string) string {
		m := regexp.MustCompile(name + `='?([\w/+=-]+)`).FindStringSubmatch(env)
		require.NotNil(t, m, "no %s", name)
		return m[1]
	}
	return s3Key{AccessKeyID: value("AWS_ACCESS_KEY_ID"), SecretAccessKey: value("AWS_SECRET_ACCESS_KEY")}
}

var (
	s3Signer = v4.NewSigner(func(o *v4.SignerOptions) { o.DisableURIPathEscaping = true })
	s3Client = &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 64, DisableCompression: true,
		ExpectContinueTimeout: time.Minute}}
)

// send sends a request with a body of size bytes and pairs of headers, and copies the answer's body to answer.
// A status of 300 or more is an error that begins with it.
func (k s3Key) send(ctx context.Context, method, url string, body io.Reader, size int, answer io.Writer,
	headers ...string) error {
	r, err := http.NewRequestWithContext(ctx, method, url, body)
	if err != nil {
		return err
	}
	r.ContentLength = int64(size)
	for pair := range slices.Chunk(append(headers, "X-Amz-Content-Sha256", "UNSIGNED-PAYLOAD"), 2) {
		r.Header.Set(pair[0], pair[1])
	}
	err = s3Signer.SignHTTP(ctx, sdk.Credentials(k), r, "UNSIGNED-PAYLOAD", "s3", "us-east-1", time.Now())
	if err != nil {
		return err
	}
	response, err := s3Client.Do(r)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode >= 300 {
		text, _ := io.ReadAll(response.Body)
		return fmt.Errorf("%d %s", response.StatusCode, text)
	}
	_, err = io.Copy(answer, response.Body)
	return err
}

// objectFleet is three servers with the bucket "box".
type objectFleet struct {
	*fleet
	key s3Key
}

func newObjectFleet(t *testing.T, reserveMiB int, each func(*agent)) objectFleet {
	t.Parallel()
	return startObjectFleet(t, fmt.Sprintf("s3 {\n enabled = true\n reserve_mib = %d\n}\n", reserveMiB), each)
}

func startObjectFleet(t *testing.T, settings string, each func(*agent)) objectFleet {
	f := objectFleet{fleet: fleetSpec{lease: leaseTTL, each: each, server: steadyLeader + settings}.start(t)}
	f.key = s3KeyOf(t, f.operate(f.servers[0], "aws credentials -env"))
	eventually(t, time.Minute, "a bucket", func() error { return f.put(f.servers[0], "", nil) })
	return f
}

func (f objectFleet) put(a *agent, key string, data []byte, headers ...string) error {
	return f.key.send(f.t.Context(), http.MethodPut, a.url()+"/box/"+key, bytes.NewReader(data), len(data), io.Discard,
		headers...)
}

// has returns an error unless a server returns the data for a key.
func (f objectFleet) has(a *agent, key string, data []byte) error {
	var got bytes.Buffer
	err := f.key.send(f.t.Context(), http.MethodGet, a.url()+"/box/"+key, nil, 0, &got)
	if err == nil {
		require.True(f.t, bytes.Equal(data, got.Bytes()), "%s has other data for %s", a.name, key)
	}
	return err
}

func objectFiles(a *agent) []string {
	blobs, _ := filepath.Glob(filepath.Join(a.dir, "server", "objects", "blobs", "*", "*"))
	others, _ := filepath.Glob(filepath.Join(a.dir, "server", "objects", "[su]*", "*"))
	return append(blobs, others...)
}

func (f objectFleet) awaitFiles(want int, servers ...*agent) {
	f.t.Helper()
	for _, a := range servers {
		eventually(f.t, 2*time.Minute, "the files of "+a.name, func() error {
			if files := objectFiles(a); len(files) != want {
				return fmt.Errorf("want %d, got %v", want, files)
			}
			return nil
		})
	}
}

func randomObject(size int) []byte {
	data := make([]byte, size)
	_, _ = rand.Read(data)
	return data
}

// The leader takes uploads, and loses its disk the moment that it has acknowledged the last one.
func TestAWSObjectSurvivesTheLossOfAServer(t *testing.T) {
	f := newObjectFleet(t, 1, nil)
	lost, all := f.leader(), map[string][]byte{}
	for i, size := range []int{0, 1, 4 << 10, 300 << 10, 20 << 20} {
		all[fmt.Sprint(i)] = randomObject(size)
		require.NoError(t, f.put(lost, fmt.Sprint(i), all[fmt.Sprint(i)]))
	}
	metrics, err := f.cloud.send(http.MethodGet, lost.url()+"/v1/metrics", "")
	require.NoError(t, err)
	require.Regexp(t, `\nkilonova_objects{project="\w+"} 5\n`, string(metrics))
	lost.kill()
	require.NoError(t, os.RemoveAll(filepath.Join(lost.dir, "server")))
	others := slices.DeleteFunc(slices.Clone(f.servers), func(a *agent) bool { return a == lost })
	for key, data := range all {
		for _, a := range others {
			eventually(t, time.Minute, "a read", func() error { return f.has(a, key, data) })
		}
	}
	all["later"] = randomObject(1 << 20)
	require.NoError(t, f.put(others[0], "later", all["later"]))

	lost.start()
	eventually(t, 2*time.Minute, "all copies", func() error {
		if peers := f.operate(others[0], "operator raft list-peers"); strings.Count(peers, "complete") != 3 {
			return errors.New(peers)
		}
		return nil
	})
	require.Len(t, objectFiles(lost), len(all)-1) // the empty object has none
	for _, a := range others {
		require.NoError(t, os.RemoveAll(filepath.Join(a.dir, "server", "objects")))
	}
	for key, data := range all {
		eventually(t, time.Minute, "a read of the new copy", func() error { return f.has(lost, key, data) })
	}
}

func TestAWSKilledUploadLeavesNothing(t *testing.T) {
	f := newObjectFleet(t, 1, nil)
	victim, old := f.follower(), randomObject(1<<20)
	require.NoError(t, f.put(victim, "k", old))
	f.awaitFiles(1, f.servers...)

	// One upload is in the middle of its body. Others are at every step up to their commit.
	body, sender := io.Pipe()
	var wg sync.WaitGroup
	wg.Go(func() { _ = f.key.send(t.Context(), http.MethodPut, victim.url()+"/box/k", body, 8<<20, io.Discard) })
	_, err := sender.Write(make([]byte, 4<<20))
	require.NoError(t, err)
	f.awaitFiles(2, victim)
	const writers = 8
	data, acknowledged := randomObject(300<<10), make([]int, writers)
	for w := range writers {
		wg.Go(func() {
			for f.put(victim, fmt.Sprint(w, "-", acknowledged[w]), data) == nil {
				acknowledged[w]++
			}
		})
	}
	require.Eventually(t, func() bool { return len(objectFiles(victim)) > 40 }, time.Minute, time.Millisecond)
	victim.kill()
	require.NoError(t, sender.Close())
	wg.Wait()

	victim.start()
	eventually(t, time.Minute, "the old object", func() error { return f.has(victim, "k", old) })
	objects := 1
	for w, n := range acknowledged {
		for i := range n + 1 { // the last one is whole or absent
			if err := f.has(victim, fmt.Sprint(w, "-", i), data); err == nil {
				objects++
			} else {
				require.Equal(t, n, i, err)
				require.ErrorContains(t, err, "NoSuchKey")
			}
		}
	}
	f.awaitFiles(objects, f.servers...)
}

func TestAWSOneConditionalWriteWins(t *testing.T) {
	f := newObjectFleet(t, 1, nil)
	const rounds = 20
	for round := range rounds {
		key, results := fmt.Sprint(round), make([]error, len(f.servers))
		var wg sync.WaitGroup
		for i, a := range f.servers {
			wg.Go(func() { results[i] = f.put(a, key, []byte(a.name), "If-None-Match", "*") })
		}
		wg.Wait()
		winner := slices.Index(results, nil)
		require.GreaterOrEqual(t, winner, 0, results)
		for i, a := range f.servers {
			if i != winner {
				require.ErrorContains(t, results[i], "PreconditionFailed")
			}
			require.NoError(t, f.has(a, key, []byte(f.servers[winner].name)))
		}
	}
	f.awaitFiles(rounds, f.servers...)
}

func TestAWSFullDiskRefusesUploads(t *testing.T) {
	f := newObjectFleet(t, 64, func(a *agent) {
		dir := filepath.Join(a.dir, "server")
		require.NoError(t, os.MkdirAll(dir, 0o700))
		if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=160m,mode=700"); err != nil {
			testtool.Missing(t, "cannot mount a small file system: "+err.Error())
		}
		t.Cleanup(func() {
			a.stop()
			require.NoError(t, syscall.Unmount(dir, syscall.MNT_DETACH))
		})
	})
	data, stored := randomObject(4<<20), 0
	upload := func(a *agent) error {
		// A server that has refused a body closes the connection, so the client must wait before it sends one.
		return f.put(a, fmt.Sprint(stored), data, "Expect", "100-continue")
	}
	for _, a := range f.servers {
		err := upload(a)
		for ; err == nil; err = upload(a) {
			stored++
		}
		require.ErrorContains(t, err, "InsufficientStorage")
	}
	require.Greater(t, stored, 2)
	for _, a := range f.servers {
		var fs syscall.Statfs_t
		require.NoError(t, syscall.Statfs(filepath.Join(a.dir, "server"), &fs))
		require.Greater(t, int64(fs.Bavail)*int64(fs.Bsize), int64(60<<20))
		f.awaitHealth(a)
		_, err := f.cloud.send(http.MethodPost, a.url()+"/compute/v2.1/flavors",
			fmt.Sprintf(`{"flavor": {"name": %q, "ram": 1, "vcpus": 1, "disk": 1}}`, a.name))
		require.NoError(t, err)
		require.NoError(t, f.has(a, "0", data))
	}
	for i := range 2 {
		url := fmt.Sprint(f.servers[0].url(), "/box/", i)
		require.NoError(t, f.key.send(t.Context(), http.MethodDelete, url, nil, 0, io.Discard))
	}
	eventually(t, time.Minute, "an upload after deletions", func() error { return upload(f.servers[0]) })
}
