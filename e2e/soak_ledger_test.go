//go:build e2e

package e2e

import (
	"bytes"
	"context"
	"crypto/md5"
	"errors"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gophercloud/gophercloud/v2"
	"github.com/stretchr/testify/require"
)

const (
	// ledgerOldest items, which the release has written, stay to the end. ledgerSize counts them and the newest.
	ledgerOldest = 10
	ledgerSize   = 60
)

var errOtherData = errors.New("it has other data than were written")

// ledger writes and deletes numbered items through all servers, and remembers what they have acknowledged.
// It writes each number once, so a request without an answer cannot change another item.
type ledger struct {
	*fleet
	kind string
	// request sends a PUT, GET or DELETE for an item. A GET can return errOtherData.
	request func(ctx context.Context, a *agent, method string, n int) error
	stop    func()
	written atomic.Int64

	mu      sync.Mutex // held for a whole turn or audit
	kept    []int
	unsure  []int // they may exist or not, and are to be deleted
	deleted []int // since the last audit
	lost    error
	// late has all writes without an answer. When a cut link is back, TCP can deliver one after its deletion.
	late []int
}

func isGone(err error) bool {
	return err != nil && (strings.Contains(err.Error(), "NoSuchKey") || strings.Contains(err.Error(), "itemNotFound"))
}

func (l *ledger) start(period time.Duration) *ledger {
	ctx, cancel := context.WithCancel(l.t.Context())
	var writer sync.WaitGroup
	l.stop = func() {
		cancel()
		writer.Wait()
	}
	l.t.Cleanup(l.stop)
	writer.Go(func() {
		tick := time.Tick(period)
		for n := 0; ctx.Err() == nil; n++ {
			l.turn(l.servers[n%len(l.servers)], n)
			<-tick
		}
	})
	return l
}

func (l *ledger) send(a *agent, method string, n int) error {
	ctx, cancel := context.WithTimeout(l.t.Context(), 10*time.Second)
	defer cancel()
	return l.request(ctx, a, method, n)
}

// turn writes one item, and deletes an old one after it has read it.
func (l *ledger) turn(a *agent, n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.send(a, http.MethodPut, n) != nil {
		l.unsure = append(l.unsure, n)
		l.late = append(l.late, n)
		return
	}
	l.written.Add(1)
	l.kept = append(l.kept, n)
	for len(l.kept) > ledgerSize {
		old := l.kept[ledgerOldest]
		if l.read(a, old) != nil {
			return
		}
		l.kept = slices.Delete(l.kept, ledgerOldest, ledgerOldest+1)
		if l.send(a, http.MethodDelete, old) != nil {
			l.unsure = append(l.unsure, old)
			return
		}
		l.deleted = append(l.deleted, old)
	}
}

// read notes a loss at the first wrong answer. It returns an error only if the server has given no answer.
func (l *ledger) read(a *agent, n int) error {
	err := l.send(a, http.MethodGet, n)
	if isGone(err) || errors.Is(err, errOtherData) {
		l.lost = errors.Join(l.lost, fmt.Errorf("%s %d at %s: %w", l.kind, n, a.name, err))
		return nil
	}
	return err
}

// ask repeats a request until a server answers it, and reports whether it has found the item.
func (l *ledger) ask(method string, n int) (found bool) {
	eventually(l.t, soakPatience, fmt.Sprint(method, " of ", l.kind, " ", n), func() error {
		err := l.send(l.servers[n%len(l.servers)], method, n)
		found = !isGone(err)
		if !found {
			return nil
		}
		return err
	})
	return found
}

// advance waits for three more writes.
func (l *ledger) advance() {
	l.t.Helper()
	want := l.written.Load() + 3
	require.Eventually(l.t, func() bool { return l.written.Load() >= want }, soakPatience, 100*time.Millisecond, l.kind)
}

// audit wants that each server has all kept items, and that no deleted one has come back.
func (l *ledger) audit() {
	l.t.Helper()
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, a := range l.servers {
		for _, n := range l.kept {
			eventually(l.t, soakPatience, fmt.Sprint(l.kind, " ", n), func() error { return l.read(a, n) })
		}
	}
	require.NoError(l.t, l.lost)
	for _, n := range l.deleted {
		require.False(l.t, l.ask(http.MethodGet, n), "the deleted %s %d exists", l.kind, n)
	}
	l.deleted = nil
	for _, n := range l.unsure {
		l.ask(http.MethodDelete, n)
		if !slices.Contains(l.late, n) {
			l.deleted = append(l.deleted, n)
		}
	}
	l.unsure = nil
}

// finish ends the load, and deletes all items.
func (l *ledger) finish() {
	l.t.Helper()
	l.stop()
	l.audit()
	for _, n := range l.late {
		if l.ask(http.MethodGet, n) {
			l.t.Logf("the unanswered write of %s %d has arrived late", l.kind, n)
			l.kept = append(l.kept, n)
		}
	}
	for _, n := range l.kept {
		l.ask(http.MethodDelete, n)
	}
	l.t.Logf("%d acknowledged writes of the kind %s", l.written.Load(), l.kind)
}

func (s *soak) startObjectLedger() *ledger {
	f := objectFleet{s.fleet, s3KeyOf(s.t, s.operate(s.servers[0], "aws credentials -env"))}
	eventually(s.t, time.Minute, "a bucket", func() error { return f.put(s.servers[0], "", nil) })
	request := func(ctx context.Context, a *agent, method string, n int) error {
		// Small and large objects are stored in different ways.
		data := bytes.Repeat(fmt.Appendf(nil, "%8d", n), 1<<(n%16))
		var body, answer bytes.Buffer
		if method == http.MethodPut {
			body.Write(data)
		}
		err := f.key.send(ctx, method, fmt.Sprint(a.url(), "/box/", n), &body, body.Len(), &answer)
		if err == nil && method == http.MethodGet && !bytes.Equal(data, answer.Bytes()) {
			return errOtherData
		}
		return err
	}
	return (&ledger{fleet: s.fleet, kind: "object", request: request}).start(500 * time.Millisecond)
}

// startKeypairLedger writes records that are only in the replicated state.
func (s *soak) startKeypairLedger() *ledger {
	key := strings.TrimSpace(string(must(os.ReadFile(s.key + ".pub"))))
	request := func(ctx context.Context, a *agent, method string, n int) (err error) {
		url := a.url() + "/compute/v2.1/os-keypairs"
		name := fmt.Sprint("key-", n)
		switch method {
		case http.MethodPut:
			body := map[string]any{"keypair": map[string]string{"name": name, "public_key": key}}
			_, err = s.cloud.compute.Post(ctx, url, body, nil, &gophercloud.RequestOpts{OkCodes: []int{http.StatusOK}})
		case http.MethodGet:
			_, err = s.cloud.compute.Get(ctx, url+"/"+name, nil, nil)
		case http.MethodDelete:
			_, err = s.cloud.compute.Delete(ctx, url+"/"+name, nil)
		}
		return err
	}
	// A server keeps the newest 16,384 events however old they are. At two events a turn, this period fills that
	// history in the first third of the test, where levelsOff allows growth.
	return (&ledger{fleet: s.fleet, kind: "key pair", request: request}).start(100 * time.Millisecond)
}

// diskLedger has a guest write the number of each block into that block, on a volume with one copy and on one with
// two. The volumes have no file system, whose repair after a power cut could hide or cause a loss.
type diskLedger struct {
	*volumeSite
	serials  []string
	rootSum  string // of a file on the guest's local disk
	synced   int    // the guest has reported all blocks up to this one as written
	backedUp int    // synced, before the newest backup began
}

func (s *soak) serialOf(volume string) string {
	return s.line("volume status -t {{.id}} " + volume)[:20]
}

// deviceOf returns a word for the guest's shell. The names of devices can change at a boot.
func deviceOf(serial string) string {
	return "/dev/$(grep -l " + serial + " /sys/block/vd*/serial | cut -d/ -f4)"
}

func (s *soak) startDiskLedger() *diskLedger {
	d := &diskLedger{volumeSite: s.volumeSite}
	s.create("two-copies", "--size 1 --type double")
	s.create("one-copy", "--size 1")
	for _, name := range []string{"two-copies", "one-copy"} {
		s.attach(name)
		d.serials = append(d.serials, s.serialOf(name))
	}
	d.rootSum = s.shell.run("head -c 100000 /dev/urandom >/kept; sync; md5sum /kept")
	d.resume()
	return d
}

// resume starts the writer after a boot. It ends at the first error, as it does if the guest restarts.
func (d *diskLedger) resume() {
	d.bootID()
	d.shell.run(fmt.Sprintf(`setsid sh -ec 'i=%d; while sleep 1; do i=$((i + 1))
		for disk; do echo $i | dd of=$disk bs=512 seek=$i conv=sync,fsync,notrunc; done
		echo $i >>/tmp/synced; done' writer %s %s >/tmp/writer.log 2>&1 </dev/null &`,
		d.synced, deviceOf(d.serials[0]), deviceOf(d.serials[1])))
}

// advance waits until the guest has synced another block, and returns its number.
func (d *diskLedger) advance() int {
	d.t.Helper()
	eventually(d.t, soakPatience, "the guest writes", func() error {
		out, err := d.shell.try(`before=$(tail -n 1 /tmp/synced); sleep 3
			tail -n 1 /tmp/synced | grep -vx "${before:-0}" || tail /tmp/writer.log`)
		if err == nil {
			d.synced, err = strconv.Atoi(out)
		}
		return err
	})
	return d.synced
}

func (d *diskLedger) audit() {
	d.t.Helper()
	d.advance()
	for _, serial := range d.serials {
		d.requireBlocks(serial, d.synced)
	}
	require.Equal(d.t, d.rootSum, d.shell.run("md5sum /kept"), "the local disk")
}

// requireBlocks reads the blocks from 1 to last past the guest's cache.
func (d *diskLedger) requireBlocks(serial string, last int) {
	d.t.Helper()
	want := make([]byte, 512*(last+1))
	for n := 1; n <= last; n++ {
		copy(want[512*n:], fmt.Sprintln(n))
	}
	var sum string
	eventually(d.t, soakPatience, "the guest reads the volume "+serial, func() (err error) {
		sum, err = d.shell.try(fmt.Sprintf("disk=%s; test -b $disk && echo 3 >/proc/sys/vm/drop_caches && "+
			"dd if=$disk bs=%d count=1 2>/dev/null | md5sum", deviceOf(serial), len(want)))
		return err
	})
	require.Equal(d.t, fmt.Sprintf("%x  -", md5.Sum(want)), sum, "%s has lost one of %d blocks", serial, last)
}
