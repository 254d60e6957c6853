package s3

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/duty"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/objects"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

const day = 24 * time.Hour

// daysAfter returns the first midnight in UTC that is more than so many days after t.
func daysAfter(t structs.Time, days int) time.Time {
	return t.Time().UTC().AddDate(0, 0, days+1).Truncate(day)
}

// matches reports whether a version passes the filters of a rule.
func (o Object) matches(r objects.ExpiryRule) bool {
	return strings.HasPrefix(o.Key, r.Prefix) && o.Size >= r.MinSize && (r.BelowSize == 0 || o.Size < r.BelowSize) &&
		hasAll(o.Tags, r.Tags)
}

// Expires returns when the bucket's rules delete the latest version of a key, and the id of the rule. The time is
// zero for never, and for other versions.
func (o Object) Expires() (at time.Time, rule string) {
	for _, r := range o.Bucket.Expiry {
		if (r.Days == 0 && r.Date == 0) || o.Superseded != 0 || !o.matches(r) {
			continue
		}
		due := r.Date.Time()
		if r.Days > 0 {
			due = daysAfter(o.Modified, r.Days)
		}
		if at.IsZero() || due.Before(at) {
			at, rule = due, r.ID
		}
	}
	return at, rule
}

// Expires returns when the upload is aborted, and the id of the rule if one is the reason.
func (u Upload) Expires() (at time.Time, rule string) {
	at = u.CreatedAt.Time().Add(UploadLife)
	for _, r := range u.Bucket.Expiry {
		if due := daysAfter(u.CreatedAt, r.UploadDays); r.UploadDays > 0 && strings.HasPrefix(u.Key, r.Prefix) &&
			due.Before(at) {
			at, rule = due, r.ID
		}
	}
	return at, rule
}

// expiryPeriod is how often the leader looks for expired objects and uploads.
const expiryPeriod = 10 * time.Minute

// RunExpiry is the leader's duty that calls Expire, until ctx ends.
func RunExpiry(ctx context.Context, l duty.Lead) {
	duty.Loop{Every: expiryPeriod}.Run(ctx, func(*duty.Round) error {
		now, ok := l.WallClock().Trusted()
		if !ok {
			return nil
		}
		return Expire(ctx, l.Stale(), l, now)
	})
}

// Expire deletes the objects and aborts the uploads of r that have expired. It spares an object that has
// changed since r, or whose bucket has.
func Expire(ctx context.Context, r state.Reader, p fsm.Proposer, now time.Time) (err error) {
	note := func(failed error) {
		if !structs.IsChanged(failed) && !structs.IsKind(failed, structs.KindNotFound) {
			err = errors.Join(err, failed)
		}
	}
	for b := range state.Until(ctx, objects.Buckets(r)) {
		for u := range state.Until(ctx, objects.UploadsFrom(r, b, "")) {
			upload := Upload{u, b}
			if at, _ := upload.Expires(); !now.Before(at) && err == nil {
				_, failed := objects.UploadAbort.Propose(ctx, p, new(upload.ref()))
				note(failed)
			}
		}
		for some := range slices.Chunk(expired(ctx, r, b, now), deletionsAtOnce) {
			if err == nil {
				_, failed := objects.Delete.Propose(ctx, p, &objects.DeleteRequest{Bucket: b.Ref(),
					BucketIndex: b.ModifyIndex, Objects: some, Now: structs.TimeOf(now)})
				note(failed)
			}
		}
	}
	return err
}

// expired returns the deletions that the rules of a bucket ask for.
func expired(ctx context.Context, r state.Reader, b *objects.Bucket, now time.Time) (all []objects.Deletion) {
	if !slices.ContainsFunc(b.Expiry, func(r objects.ExpiryRule) bool {
		return r.Days > 0 || r.Date > 0 || r.NoncurrentDays > 0 || r.LoneMarkers
	}) {
		return nil
	}
	newer := 0 // superseded versions of the key that have data
	for version := range state.Until(ctx, objects.VersionsFrom(r, b, "")) {
		o := Object{version, b}
		if o.isDue(r, now, newer) {
			d := objects.Deletion{Key: o.Key, If: objects.Condition{Index: o.ModifyIndex}}
			if o.Superseded != 0 || o.Marker { // a current object only gets a delete marker
				d.Version = o.Version()
			}
			all = append(all, d)
		}
		if o.Superseded == 0 {
			newer = 0
		} else if !o.Marker {
			newer++
		}
	}
	return all
}

// isDue reports whether a rule deletes a version that has so many newer superseded ones.
func (o Object) isDue(r state.Reader, now time.Time, newer int) bool {
	if o.Superseded != 0 {
		return slices.ContainsFunc(o.Bucket.Expiry, func(rule objects.ExpiryRule) bool {
			return rule.NoncurrentDays > 0 && newer >= rule.KeepNoncurrent && o.matches(rule) &&
				!now.Before(daysAfter(o.Superseded, rule.NoncurrentDays))
		})
	}
	at, _ := o.Expires()
	due := !at.IsZero() && !now.Before(at)
	if !o.Marker {
		return due
	}
	due = due || slices.ContainsFunc(o.Bucket.Expiry, func(rule objects.ExpiryRule) bool {
		return rule.LoneMarkers && o.matches(rule)
	})
	return due && !o.hasOlder(r) // which would come back
}

func (o Object) hasOlder(r state.Reader) bool {
	for next := range objects.VersionsFrom(r, o.Bucket, objects.AfterVersion(r, o.Bucket, o.Key, o.Bookmark())) {
		return next.Key == o.Key
	}
	return false
}
