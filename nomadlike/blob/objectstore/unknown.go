package objectstore

import (
	"context"
	"os"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/blob"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/objects"
)

// recountInterval is how often a keeper counts the files in unknown/. A restore that broke off may have put some there.
const recountInterval = time.Hour

// unknownID names the record of this server's unknown files.
func (s *Store) unknownID() string { return backups.UnknownObjects + "@" + string(s.cfg.ID) }

// tendUnknown reports the files in unknown/ to the state, and removes them when an operator has asked for that.
func (k *keeper) tendUnknown(ctx context.Context) error {
	record := backups.GetUnknown(k.cluster.Stale(), k.unknownID())
	if time.Since(k.counted) < recountInterval && (record == nil || !record.Delete) {
		return nil
	}
	r, err := k.cluster.Read(ctx)
	if err != nil || objects.Era(r) != k.era { // start has yet to take back the files that this state names
		return err
	}
	record = backups.GetUnknown(r, k.unknownID())
	found := &backups.Unknown{ID: k.unknownID(), Kind: backups.UnknownObjects, Place: "server " + string(k.cfg.ID)}
	err = k.walk("unknown", func(id objects.BlobID, path string) error {
		if objects.GetBlob(r, id) != nil {
			return nil
		}
		if record != nil && record.Delete {
			return os.Remove(path)
		}
		info, err := os.Stat(path)
		if err == nil {
			found.Files++
			found.Bytes += info.Size()
		}
		return err
	})
	if err == nil {
		err = blob.ReportUnknown(ctx, k.cluster, r, found)
	}
	if err == nil {
		k.counted = time.Now()
	}
	return err
}
