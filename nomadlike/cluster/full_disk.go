package cluster

import (
	"context"
	"path/filepath"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/diskspace"
)

var errNoRoom = structs.Errorf(structs.KindNoCapacity, "the disks of the servers are nearly full, so they accept "+
	"only logins and deletions: delete images, objects or secrets, or ask an administrator to run `kilonova status`")

// The commands that users may apply on a full disk have one of freeingWords in their names, or are among
// urgentCommands. So a new command that deletes needs no entry.
var (
	freeingWords   = []string{"delete", "remove", "revoke", "purge", "cancel", "abort", "release", "detach", "quota"}
	urgentCommands = []string{"user-login", "totp-use", "trust-use", "user-write", "operation-create",
		"instance-lock", "instance-lifecycle", "instance-reset", "host-admin", "host-fence", "drain-start",
		"backup-begin", "disk-loss-acknowledge", "console-token-create", "project-write", "take-over"}
)

// checkRoom refuses a user's request that would make the state grow while too few servers have room for that.
// The work of hosts and duties always passes, because deletions need it.
func (s *Server) checkRoom(ctx context.Context, typ fsm.Type, body []byte) error {
	request := nomadlike.UserWriteOf(ctx)
	if request == nil || request.Admitted.Load() {
		return nil
	}
	short := s.tooLittleRoom.Load()
	if s.node.ShortOfSpace() { // the last survey is too old for disks that are filling
		short = lacksRoom(s.quickSurvey(ctx))
	}
	if short && !passesFullDisk(typ, body) {
		return errNoRoom
	}
	request.Admitted.Store(true)
	return nil
}

// lacksRoom reports whether the voters that are short of space leave no majority.
func lacksRoom(all []nomadlike.PeerStatus) bool {
	var voters, short, good int
	for _, p := range all {
		if !p.Voter {
			continue
		}
		voters++
		if p.Answer != nil && p.Answer.ShortOfSpace {
			short++
		} else if p.Answer != nil {
			good++
		}
	}
	return short > 0 && good <= voters/2
}

func passesFullDisk(typ fsm.Type, body []byte) bool {
	name := fsm.CommandName(typ)
	if name == "batch" {
		var batch fsm.BatchRequest
		_ = structs.Decode(body, &batch) // one without items does not pass
		return slices.ContainsFunc(batch.Items, func(it fsm.Item) bool { return passesFullDisk(it.Type, it.Body) })
	}
	frees := func(word string) bool { return slices.Contains(freeingWords, word) }
	return slices.Contains(urgentCommands, name) || slices.ContainsFunc(strings.Split(name, "-"), frees)
}

// diskSpace returns the space of the log's disk, or of the images' if only that is nearly full.
func (s *Server) diskSpace() diskspace.Space {
	space := s.node.Space()
	if s.cfg.DataDir == "" || space.NearlyFull() {
		return space
	}
	if images, err := diskspace.Measure(filepath.Join(s.cfg.DataDir, "images")); err == nil && images.NearlyFull() {
		return images
	}
	return space
}
