package command

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/internal/filelock"
	"github.com/kilonova-cloud/kilonova/server/backup/extract"
	"github.com/kilonova-cloud/kilonova/server/backup/target"
)

func init() {
	register(func() *definition {
		var dryRun bool
		return instanceResource.command(definition{name: "export", usage: "[options] INSTANCE DIR", min: 2, max: 2,
			synopsis: "Write an instance as qcow2 files", output: true,
			flags: func(set *flag.FlagSet) {
				set.BoolVar(&dryRun, "dry-run", false, "List the disks, and write nothing")
			},
			prose: "Copies all disks of an instance as of one moment. A running guest goes on.\n\n" +
				"DIR must be empty or missing. It gets a qcow2 file for each disk, manifest.json, the UEFI variables " +
				"and domain.xml, which `virsh create` starts and `kilonova instance import` reads. The files are not " +
				"encrypted. The command needs qemu-img, and room for a second copy of the largest disk's data.\n\n" +
				"If it breaks off, repeat it with the same DIR: it then reads only what differs.",
		}, func(ctx context.Context, q *request) error { return exportInstance(ctx, q, dryRun) })
	})
}

func exportInstance(ctx context.Context, q *request, dryRun bool) error {
	ctx, stop := untilHangup(ctx)
	defer stop()
	if err := extract.Check(q.args[1]); err != nil {
		return err
	}
	id, err := q.idOf(ctx, instanceResource, q.args[0])
	if err != nil {
		return err
	}
	r := &exportReader{client: q.connection.native, line: &lateProgress{session: q.session}}
	r.export, err = r.client.BeginExport(ctx, api.ExportRequest{InstanceID: id, DryRun: dryRun})
	if err != nil {
		return err
	}
	if dryRun {
		return printExportPlan(q, r.export)
	}
	paths, err := r.write(ctx, q.args[1])
	r.line.Stop()
	if err != nil {
		q.noteResumable(q.args[1], err)
		return r.giveUp(ctx, err)
	}
	m := &r.manifest
	q.notef("Exported %q as of %s, with the consistency %s.", m.Instance.Name, moment(m.CreatedAt), m.Consistency)
	if m.Instance.Flavor.ExtraSpecs["hw:tpm_version"]+m.Instance.ImageProperties["hw_tpm_version"] != "" {
		q.notef("The export has no TPM, so a disk that the TPM unlocks needs its recovery key.")
	}
	return q.print(paths, func(w io.Writer) {
		for _, path := range paths {
			_, _ = fmt.Fprintln(w, path)
		}
	})
}

func printExportPlan(q *request, plan api.Export) error {
	var m target.Manifest
	if err := json.Unmarshal(plan.Manifest, &m); err != nil {
		return err
	}
	rows := [][]string{{"File", "Disk", "Size", "Encrypted here"}}
	for n, d := range m.Disks {
		name := d.Name
		if d.Volume != nil {
			name = "volume " + cmp.Or(d.Volume.Name, d.Name)
		}
		rows = append(rows, []string{extract.DiskFile(n), name, byteSize(d.Size), pick(d.Encrypted, "yes", "no")})
	}
	return q.print(m.Disks, func(w io.Writer) { table(w, rows) })
}

// noteResumable says what an export or extraction that has failed leaves in a directory.
func (s *session) noteResumable(dir string, failure error) {
	if extract.Resumable(dir) && !errors.Is(failure, filelock.ErrHeld) {
		s.notef("%s has a part of the data, not encrypted. Repeat the command to continue, or delete it.", dir)
	}
}

// exportReader reads one session of an export. It implements extract.Source.
type exportReader struct {
	client   *api.Client
	line     *lateProgress
	export   api.Export
	manifest target.Manifest
}

func (r *exportReader) write(ctx context.Context, dir string) (paths []string, err error) {
	if err := r.awaitOpen(ctx); err != nil {
		return nil, err
	}
	id, session := r.export.ID, r.export.Session
	stop := keepOpen(ctx, func(ctx context.Context) { _, _ = r.client.Export(ctx, id, session) })
	defer stop()
	for n := range r.manifest.Disks {
		r.line.Say("Disk %d: listing its chunks", n)
		r.manifest.Disks[n].Chunks, err = allChunks(ctx, func(from int64) (api.ChunkPage, error) {
			return r.client.ExportChunks(ctx, id, session, n, from)
		})
		if err != nil {
			return nil, err
		}
	}
	bar := r.line.bar("Reading")
	return extract.WriteFrom(ctx, r, &r.manifest, extract.Options{Dir: dir,
		Progress: func(done, total int64, converting string) {
			if converting == "" {
				bar(done, total)
			} else {
				r.line.Say("Writing %s", converting)
			}
		}})
}

func (r *exportReader) awaitOpen(ctx context.Context) error {
	r.line.Say("Opening the disks")
	err := pollNative(ctx, func() (bool, error) {
		e, err := r.client.Export(ctx, r.export.ID, "")
		if err == nil {
			r.export = e
		}
		return r.export.Status != "opening", err
	})
	if err != nil {
		return err
	}
	if r.export.Status != "open" {
		return fmt.Errorf("the export has the status %s: %s", r.export.Status, r.export.Error)
	}
	return json.Unmarshal(r.export.Manifest, &r.manifest)
}

// Chunk implements extract.Source.
func (r *exportReader) Chunk(ctx context.Context, disk int, c target.Chunk) (data []byte, err error) {
	err = retry(ctx, func() error {
		data, err = r.client.ReadChunk(ctx, r.export.ID, r.export.Session, disk, c.Index)
		return err
	})
	if err == nil && sha256.Sum256(data) != c.Sum {
		return nil, fmt.Errorf("chunk %d does not have the sum that the host has listed", c.Index)
	}
	return data, err
}

// Confirm implements extract.Source.
func (r *exportReader) Confirm(ctx context.Context) error {
	return retry(ctx, func() error { return r.client.FinishExport(ctx, r.export.ID, r.export.Session) })
}

// giveUp closes the disks after a failure, so that the next export can begin, and explains the failure.
func (r *exportReader) giveUp(ctx context.Context, failure error) error {
	var cause string
	closeAnyway(ctx, func(ctx context.Context) error {
		// A host that has restarted has another session.
		e, err := r.client.Export(ctx, r.export.ID, "")
		cause = e.Error
		if e.Session == "" {
			return err
		}
		return r.client.FinishExport(ctx, e.ID, e.Session)
	})
	if !api.IsStatus(failure, http.StatusConflict) {
		return failure
	}
	if cause == "" {
		cause = "its host has closed the disks"
	}
	return errors.New("the export has broken off: " + cause)
}
