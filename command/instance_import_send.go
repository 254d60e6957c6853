package command

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/client/backup"
	"github.com/kilonova-cloud/kilonova/command/vmsource"
	"github.com/kilonova-cloud/kilonova/internal/wait"
	"github.com/kilonova-cloud/kilonova/server/backup/target"
)

// importRounds limits the sessions and the requests for one, so that a host that keeps failing ends the command.
const importRounds = 8

// importSender sends the disks of a machine to its import.
type importSender struct {
	client  *api.Client
	req     api.ImportRequest
	machine *vmsource.Machine
	stage   bool
	line    *lateProgress

	sent      atomic.Int64 // bytes
	finishing bool         // all disks were sent, and the finish was asked for
}

// run returns the import when it has finished, or with stage when it has paused. If the host closes the disks, the
// next session compares all chunks again, because writes may have been lost.
func (s *importSender) run(ctx context.Context, begun api.Import) (api.Import, error) {
	id := begun.ID
	if err := s.awaitOther(ctx, begun); err != nil {
		return begun, err
	}
	var spent string // the last session
	failure := errors.New("the import has not begun")
	for round := 0; ; round++ {
		i, err := s.await(ctx, id, spent)
		switch {
		case err == nil && i.Status == "finished" && !s.finishing:
			return i, errors.New("another command or an administrator has ended the import, so its disks may be incomplete")
		case err != nil || i.Status == "finished":
			return i, err
		case i.Status == "failed":
			return i, errors.New(i.Error)
		case i.Status == "paused" && i.Error == "" && s.stage && failure == nil:
			return i, nil
		case round == importRounds:
			return i, fmt.Errorf("the host keeps closing the disks: %s", cmp.Or(i.Error, fmt.Sprint(failure)))
		case i.Status == "paused":
			wait.Sleep(ctx, time.Duration(round)*time.Second) // a driver may be restarting
			err = retry(ctx, func() (err error) {
				begun, err = s.client.BeginImport(ctx, s.req)
				return err
			})
			if err == nil {
				err = s.awaitOther(ctx, begun)
			}
		default:
			spent = i.Session
			failure = s.useSession(ctx, i)
			if !api.IsStatus(failure, http.StatusConflict) {
				err = failure
			}
		}
		if err != nil {
			return i, err
		}
	}
}

// awaitOther waits for the end of another command's work on the import. That of a killed one ends when it is idle.
func (s *importSender) awaitOther(ctx context.Context, begun api.Import) error {
	if !begun.Busy {
		return nil
	}
	s.line.Say("Waiting for an earlier command")
	return pollNative(ctx, func() (bool, error) {
		i, err := s.client.Import(ctx, begun.ID, "")
		return !slices.Contains([]string{"building", "opening", "open"}, i.Status), err
	})
}

// await returns the import when it has a new session, or no operation any more.
func (s *importSender) await(ctx context.Context, id, spent string) (i api.Import, err error) {
	err = pollNative(ctx, func() (bool, error) {
		i, err = s.client.Import(ctx, id, "")
		if i.Status == "building" {
			s.line.Say("Creating the instance")
		}
		waits := i.Status == "building" || i.Status == "opening" || (i.Status == "open" && i.Session == spent)
		return !waits, err
	})
	return i, err
}

func (s *importSender) useSession(ctx context.Context, i api.Import) error {
	stop := keepOpen(ctx, func(ctx context.Context) { _, _ = s.client.Import(ctx, i.ID, i.Session) })
	defer stop()
	pause := func(ctx context.Context) error { return s.client.PauseImport(ctx, i.ID, i.Session) }
	end, err := s.sendAll(ctx, i)
	if err != nil {
		closeAnyway(ctx, pause)
		return err
	}
	s.line.Say("Flushing the disks")
	if s.stage {
		return retry(ctx, func() error { return pause(ctx) })
	}
	s.finishing = true
	return retry(ctx, func() error { return s.client.FinishImport(ctx, i.ID, end) })
}

// sendAll sends the disks, and returns the request that finishes the import.
func (s *importSender) sendAll(ctx context.Context, i api.Import) (end api.ImportEnd, err error) {
	for n, d := range s.machine.Disks {
		if err := s.sendDisk(ctx, i, n, d); err != nil {
			return end, fmt.Errorf("disk %s: %w", printable(d.Name), err)
		}
	}
	end.Session = i.Session
	if s.stage {
		return end, nil
	}
	if s.machine.HasVariables() && i.TakesUEFIVariables {
		end.UEFIVariables, err = s.machine.Variables(ctx)
	}
	return end, cmp.Or(err, s.machine.CheckUnchanged(ctx))
}

// sendDisk makes a volume equal to a disk.
func (s *importSender) sendDisk(ctx context.Context, i api.Import, n int, d *vmsource.Disk) error {
	s.line.Say("Disk %d: comparing", n)
	listed, err := allChunks(ctx, func(from int64) (api.ChunkPage, error) {
		return s.client.ImportChunks(ctx, i.ID, i.Session, n, from)
	})
	if err != nil {
		return err
	}
	var mu sync.Mutex
	unmatched := map[int64]target.Sum{} // the chunks of the volume that the source has not had yet
	for _, c := range listed {
		unmatched[c.Index] = c.Sum
	}
	write := func(ctx context.Context, index int64, data []byte) error {
		s.sent.Add(int64(len(data)))
		return retry(ctx, func() error { return s.client.WriteChunk(ctx, i.ID, i.Session, n, index, data) })
	}
	send := func(ctx context.Context, index int64, data []byte) error {
		mu.Lock()
		sum, has := unmatched[index]
		delete(unmatched, index)
		mu.Unlock()
		// The volume is larger than the disk, so its chunk is whole.
		if has && sum == sha256.Sum256(append(data, make([]byte, api.ChunkSize-len(data))...)) {
			return nil
		}
		// A copy, because the HTTP client may still read a refused body when the next chunk is read.
		return write(ctx, index, bytes.Clone(bytes.TrimRight(data, "\x00")))
	}
	if !d.Blank() {
		err = d.Open(ctx, func(socket string, size int64) error {
			if size > d.Size {
				return fmt.Errorf("it has %d bytes (want at most the %d of its description)", size, d.Size)
			}
			return backup.Walk(ctx, socket, size, s.line.bar(fmt.Sprintf("Disk %d:", n)), send)
		})
	}
	if err != nil {
		return err
	}
	// The source has zeros there. These are many on an encrypted volume, which reads as noise until it is written.
	bar := s.line.bar(fmt.Sprintf("Disk %d: clearing", n))
	for done, index := range slices.Sorted(maps.Keys(unmatched)) {
		if err := write(ctx, index, nil); err != nil {
			return err
		}
		bar(int64(done+1)*api.ChunkSize, int64(len(unmatched))*api.ChunkSize)
	}
	return nil
}
