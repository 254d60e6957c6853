package command

import (
	"context"
	"flag"
	"fmt"
	"io"

	"github.com/kilonova-cloud/kilonova/command/agent/config"
	"github.com/kilonova-cloud/kilonova/server/backup/extract"
	"github.com/kilonova-cloud/kilonova/server/backup/target"
)

type backupExtractFlags struct {
	config, target string
	list, tpm      bool
}

func init() {
	register(func() *definition {
		var f backupExtractFlags
		return &definition{
			name: "backup extract", usage: "-config FILE [options] [BACKUP DIR]",
			synopsis: "Write a backup as qcow2 files, without a cluster", output: true, max: 2,
			required: []string{"config"},
			prose: "Reads a backup directly from its target, which it does not change. Without BACKUP and DIR it " +
				"lists the target's backups. BACKUP is an id or its beginning.\n\n" +
				"DIR must be empty or missing. It gets a qcow2 file for each disk, manifest.json, the UEFI variables " +
				"and domain.xml, which `virsh create` starts in libvirt's network \"default\". The files are not " +
				"encrypted. The command needs qemu-img, and room for a second copy of the largest disk's data.\n\n" +
				"If it breaks off, repeat it with the same DIR: it then reads only what differs.",
			flags: func(set *flag.FlagSet) {
				set.StringVar(&f.config, "config", "", "A server's configuration, or a `FILE` with only its block "+
					"server.backup.")
				set.StringVar(&f.target, "target", "", "`NAME` of the target. Default: the only or the default one.")
				set.BoolVar(&f.list, "list", false, "List the backups in the target.")
				set.BoolVar(&f.tpm, "tpm", false, "Also write the state of the guest's TPM and its key.")
			},
			run: f.run,
		}
	})
}

func (f *backupExtractFlags) run(ctx context.Context, s *session, args []string) error {
	switch {
	case f.list && len(args) > 0:
		return usagef("-list takes no arguments")
	case len(args) == 1:
		return usagef("missing DIR: kilonova backup extract -config FILE BACKUP DIR")
	}
	options, err := config.LoadBackupTarget(f.config, f.target)
	if err != nil {
		s.notef("The configuration cannot be used:\n%s", indent(err.Error()))
		return exitError(ExitFailed)
	}
	options.ReadOnly = true
	from, err := target.New(options)
	if err != nil {
		return err
	}
	defer from.Close()
	if len(args) == 0 {
		return listBackupsInTarget(ctx, s, from)
	}
	ctx, stop := untilHangup(ctx)
	defer stop()
	m, err := extract.Find(ctx, from, args[0])
	if err != nil {
		return err
	}
	line, shown := startProgress(s.Err, s.Terminal), int64(-1)
	paths, err := extract.Write(ctx, from, m, extract.Options{Dir: args[1], TPM: f.tpm,
		Progress: func(done, total int64, converting string) {
			if converting != "" {
				line.Say("Writing %s", converting)
			} else if tenth := 10 * done / total; s.Terminal || tenth != shown {
				shown = tenth
				line.Say("Reading %s", progressBar(done, total))
			}
		}})
	line.Stop()
	if err != nil {
		s.noteResumable(args[1], err)
		return err
	}
	name, _ := m.Owner()
	s.notef("Extracted the backup of %q from %s.%s", name, moment(m.CreatedAt),
		pick(m.Volume == nil, " Start it with `virsh create` and "+extract.DomainFile+".", ""))
	if len(m.TPMState) > 0 {
		s.notef("The guest starts with an empty TPM, so a disk that the TPM unlocks needs its recovery key.%s",
			pick(f.tpm, "", " -tpm writes the old state."))
	}
	return s.print(paths, func(w io.Writer) {
		for _, path := range paths {
			fmt.Fprintln(w, path)
		}
	})
}

func listBackupsInTarget(ctx context.Context, s *session, from *target.Target) error {
	entries, err := extract.List(ctx, from)
	if err != nil {
		return err
	}
	rows := [][]string{{"ID", "Instance", "Instance ID", "Created", "Disks", "Data"}}
	for _, e := range entries {
		if e.Error != "" {
			s.notef("Warning: %s", e.Error)
			rows = append(rows, []string{e.ID, "(unreadable)", shortID(e.InstanceID), "", "", ""})
			continue
		}
		rows = append(rows, []string{e.ID, e.InstanceName + pick(e.Volume, " (volume)", ""), shortID(e.InstanceID),
			moment(e.CreatedAt), byteSize(e.DiskBytes), byteSize(e.DataBytes)})
	}
	if len(entries) == 0 {
		s.notef("The target %q has no backups. If it should, check its mount, or its bucket and prefix.", from.Name())
	}
	return s.print(entries, func(w io.Writer) { table(w, rows) })
}
