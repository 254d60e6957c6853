//go:build e2e

package e2e

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/kilonova-cloud/kilonova/internal/testport"
	"github.com/kilonova-cloud/kilonova/internal/testtool"
)

// s3Server is one process with the bucket "box".
type s3Server struct {
	name, url string
	key       s3Key
	pid       int
}

func startS3Process(b *testing.B, dir string, command ...string) int {
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Dir, cmd.Env = dir, []string{"HOME=" + dir, "TMPDIR=" + dir, "PATH=" + os.Getenv("PATH")}
	out := &output{}
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = out, out, time.Second
	require.NoError(b, cmd.Start())
	b.Cleanup(func() {
		if _, _ = cmd.Process.Kill(), cmd.Wait(); b.Failed() {
			fmt.Printf("%s in %s:\n%s\n", command[0], dir, tail(out.String(), 30))
		}
	})
	return cmd.Process.Pid
}

func (s s3Server) await(b *testing.B) s3Server {
	require.Eventually(b, func() bool {
		_ = s.key.send(b.Context(), http.MethodPut, s.url+"/box", nil, 0, io.Discard)
		return s.key.send(b.Context(), http.MethodPut, s.url+"/box/first", strings.NewReader("x"), 1, io.Discard) == nil
	}, 3*time.Minute, 200*time.Millisecond, s.name)
	rateOf(b, 16, 200, func(i int) error { // SeaweedFS fails some of its first concurrent uploads
		_ = s.key.send(b.Context(), http.MethodPut, fmt.Sprint(s.url, "/box/first", i), strings.NewReader("x"), 1,
			io.Discard)
		return nil
	})
	return s
}

func startKilonovaS3(b *testing.B) s3Server {
	bin, err := binary()
	require.NoError(b, err)
	dir, ip := b.TempDir(), nextNet()+".1"
	conf := filepath.Join(dir, "agent.hcl")
	require.NoError(b, os.WriteFile(conf, []byte("server {\n s3 {\n project_objects = -1\n }\n}\n"), 0o600))
	pid := startS3Process(b, dir, bin, "agent", "-dev", "-driver", "fake", "-bind", ip, "-data-dir", dir, "-config",
		conf)
	var env []byte
	require.Eventually(b, func() bool {
		cmd := exec.Command(bin, "aws", "credentials", "-env")
		cmd.Env = []string{"OS_CLIENT_CONFIG_FILE=" + filepath.Join(dir, "clouds.yaml"), "OS_CLOUD=kilonova-admin"}
		env, err = cmd.Output()
		return err == nil
	}, time.Minute, 200*time.Millisecond)
	return s3Server{"kilonova", "http://" + ip + ":4746", s3KeyOf(b, string(env)), pid}.await(b)
}

func startSeaweedFS(b *testing.B, name, dir string) s3Server {
	conf := filepath.Join(dir, "s3.json")
	require.NoError(b, os.WriteFile(conf, []byte(`{"identities": [{"name": "b", "actions": ["Admin"],
		"credentials": [{"accessKey": "bench", "secretKey": "secret"}]}]}`), 0o600))
	command := []string{"weed", "-logtostderr", "server", "-dir=" + dir, "-ip=127.0.0.1", "-ip.bind=127.0.0.1",
		"-master.telemetry=false", "-volume.max=100", "-s3", "-s3.config=" + conf, "-s3.port.iceberg=0",
		"-filer.localSocket=filer.sock", "-s3.localSocket=s3.sock"}
	var addr string
	for _, part := range []string{"master", "volume", "filer", "s3"} {
		for _, flag := range []string{".port.grpc=", ".port="} {
			addr = testport.Reserve(b)
			_, port, _ := net.SplitHostPort(addr)
			command = append(command, "-"+part+flag+port)
		}
	}
	key := s3Key{AccessKeyID: "bench", SecretAccessKey: "secret"}
	return s3Server{name, "http://" + addr, key, startS3Process(b, dir, command...)}.await(b)
}

// ticks returns the processor time of the server.
func (s s3Server) ticks(b *testing.B) float64 {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", s.pid))
	require.NoError(b, err)
	fields := strings.Fields(string(stat))
	user, _ := strconv.ParseFloat(fields[13], 64)
	system, _ := strconv.ParseFloat(fields[14], 64)
	return user + system
}

// rateOf calls do with the numbers below count, and returns the calls per second.
func rateOf(b *testing.B, clients, count int, do func(i int) error) float64 {
	var (
		group errgroup.Group
		next  atomic.Int64
	)
	began := time.Now()
	for range clients {
		group.Go(func() (err error) {
			for i := int(next.Add(1)) - 1; i < count && err == nil; i = int(next.Add(1)) - 1 {
				err = do(i)
			}
			return err
		})
	}
	require.NoError(b, group.Wait())
	return float64(count) / time.Since(began).Seconds()
}

// compareS3 lets the servers take turns. It logs the medians of their rates, and of the first one's ratios.
func compareS3(b *testing.B, name string, servers []s3Server, clients, count int,
	do func(s s3Server, round, i int) error) {
	const rounds = 5
	rates, ratios := make([][]float64, len(servers)), make([][]float64, len(servers))
	ticks := make([]float64, len(servers))
	for round := range rounds {
		for n, s := range servers {
			require.NoError(b, exec.Command("sync", "-f", os.TempDir()).Run()) // the last turn's writes
			before := s.ticks(b)
			rates[n] = append(rates[n], rateOf(b, clients, count, func(i int) error { return do(s, round, i) }))
			ratios[n], ticks[n] = append(ratios[n], rates[0][round]/rates[n][round]), ticks[n]+s.ticks(b)-before
		}
	}
	for n, s := range servers {
		slices.Sort(rates[n])
		slices.Sort(ratios[n])
		fmt.Printf("%-10s %-14s %8.1f/s  ratio %5.2f (%.2f to %.2f)  %7.2f ms of processor time each\n", name, s.name,
			rates[n][rounds/2], ratios[n][rounds/2], ratios[n][0], ratios[n][rounds-1],
			10*ticks[n]/float64(rounds*count))
	}
}

// BenchmarkObjects compares one server with SeaweedFS. Its S3 gateway acknowledges writes that are not on the disk,
// also with fs.configure -fsync. So it runs twice: as it is, and in a folder whose files are written synchronously.
func BenchmarkObjects(b *testing.B) {
	testtool.Need(b, "weed", "chattr")
	servers := []s3Server{startKilonovaS3(b), startSeaweedFS(b, "weed, no syncs", b.TempDir())}
	if dir := b.TempDir(); exec.Command("chattr", "+S", dir).Run() == nil { // in memory, nothing is synced anyway
		servers = append(servers, startSeaweedFS(b, "weed, synced", dir))
	}
	for _, load := range []struct {
		name                 string
		size, clients, count int
	}{{"4 KiB", 4 << 10, 16, 2000}, {"64 MiB", 64 << 20, 1, 2}} {
		data := randomObject(load.size)
		url := func(s s3Server, round, i int) string {
			return fmt.Sprint(s.url, "/box/", load.size, "-", round, "-", i)
		}
		compareS3(b, "PUT "+load.name, servers, load.clients, load.count, func(s s3Server, round, i int) error {
			return s.key.send(b.Context(), http.MethodPut, url(s, round, i), bytes.NewReader(data), len(data),
				io.Discard)
		})
		compareS3(b, "GET "+load.name, servers, load.clients, 3*load.count, func(s s3Server, round, i int) error {
			return s.key.send(b.Context(), http.MethodGet, url(s, round, i%load.count), nil, 0, io.Discard)
		})
	}
	const keys, page = 100_000, 1000
	for _, s := range servers[:2] {
		rateOf(b, 16, keys, func(i int) error {
			return s.key.send(b.Context(), http.MethodPut, fmt.Sprintf("%s/box/list-%06d", s.url, i), nil, 0,
				io.Discard)
		})
	}
	whole := regexp.MustCompile(fmt.Sprintf("<KeyCount>%d<", page))
	compareS3(b, "list", servers[:2], 1, keys/page-1, func(s s3Server, _, i int) error {
		var answer bytes.Buffer
		err := s.key.send(b.Context(), http.MethodGet,
			fmt.Sprintf("%s/box?list-type=2&prefix=list-&start-after=list-%06d", s.url, i*page), nil, 0, &answer)
		if err == nil && !whole.Match(answer.Bytes()) {
			err = fmt.Errorf("%s has not listed %d keys: %.300s", s.name, page, answer.Bytes())
		}
		return err
	})
}
