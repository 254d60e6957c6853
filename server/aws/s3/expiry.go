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

// Expires returns when the bucket's rules delete the object, and the id of the rule. The time is zero for never.
func (o Object) Expires() (at time.Time, rule string) {
	for _, r := range o.Bucket.Expiry {
		if r.Days == 0 && r.Date == 0 || !strings.HasPrefix(o.Key, r.Prefix) || o.Size < r.MinSize ||
			r.BelowSize > 0 && o.Size >= r.BelowSize ||
			slices.ContainsFunc(r.Tags, func(t objects.Pair) bool { return !slices.Contains(o.Tags, t) }) {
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

// Expires returns when the upload is aborted.
func (u Upload) Expires() time.Time {
	at := u.CreatedAt.Time().Add(UploadLife)
	for _, r := range u.Bucket.Expiry {
		if due := daysAfter(u.CreatedAt, r.UploadDays); r.UploadDays > 0 && strings.HasPrefix(u.Key, r.Prefix) &&
			due.Before(at) {
			at = due
		}
	}
	return at
}

// expiryPeriod is how often the leader looks for expired objects and uploads.
const expiryPeriod = 10 * time.Minute

// RunExpiry is the leader's duty that calls Expire, until ctx ends.
func RunExpiry(ctx context.Context, l duty.Lead) {
	duty.Loop{Every: expiryPeriod}.Run(ctx, func(*duty.Round) error { return Expire(ctx, l.Stale(), l, time.Now()) })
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
			if upload := (Upload{u, b}); !now.Before(upload.Expires()) && err == nil {
				_, failed := objects.UploadAbort.Propose(ctx, p, new(upload.ref()))
				note(failed)
			}
		}
		if !slices.ContainsFunc(b.Expiry, func(r objects.ExpiryRule) bool { return r.Days > 0 || r.Date > 0 }) {
			continue
		}
		var expired []objects.Deletion
		for o := range state.Until(ctx, objects.ObjectsFrom(r, b, "")) {
			if at, _ := (Object{o, b}).Expires(); !at.IsZero() && !now.Before(at) {
				expired = append(expired, objects.Deletion{Key: o.Key, If: objects.Condition{Index: o.ModifyIndex}})
			}
		}
		for some := range slices.Chunk(expired, deletionsAtOnce) {
			if err == nil {
				_, failed := objects.Delete.Propose(ctx, p, &objects.DeleteRequest{Bucket: b.Ref(),
					BucketIndex: b.ModifyIndex, Objects: some})
				note(failed)
			}
		}
	}
	return err
}
