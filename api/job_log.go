package api

import (
	"context"
	"fmt"
	"net/url"
	"reflect"
)

// SlotLog is the output of a slot's command, or the end of its guest's console.
type SlotLog struct {
	Output     string `json:"output"`
	InstanceID string `json:"instance_id,omitempty"`
	// Offset is the number of bytes that the command has written up to the end of Output. A console has none.
	Offset *int64 `json:"offset,omitempty"`
}

// LogOptions select a log of a slot, and a part of it.
type LogOptions struct {
	Console bool   // also if the group has a command
	Version uint64 // the newest log of this version of the job
	// InstanceID selects the log of one instance. With the Offset of an earlier answer, it selects what is new.
	InstanceID string
	Offset     int64
	Tail       int // only that many of the last lines; 0 is all
}

// KeptLog is a log that outlasts its guest: that of a slot in a run, or of one whose version has failed.
type KeptLog struct {
	Slot       string `json:"slot"`
	Version    uint64 `json:"version"`
	InstanceID string `json:"instance_id"`
	Size       int64  `json:"size"` // bytes of output and console
	CreatedAt  Time   `json:"created_at"`
}

// JobLog returns the newest log of a slot: the output of its command, or else its guest's console.
func (c *Client) JobLog(ctx context.Context, name, slot string) (SlotLog, error) {
	return c.JobLogWith(ctx, name, slot, LogOptions{})
}

// JobLogWith is JobLog with options.
func (c *Client) JobLogWith(ctx context.Context, name, slot string, o LogOptions) (l SlotLog, err error) {
	query := url.Values{}
	for key, value := range map[string]any{"console": o.Console, "version": o.Version, "instance": o.InstanceID,
		"offset": o.Offset, "tail": o.Tail} {
		if !reflect.ValueOf(value).IsZero() {
			query.Set(key, fmt.Sprint(value))
		}
	}
	err = c.get(ctx, jobPath(name)+"/slots/"+url.PathEscape(slot)+"/log", query, &l)
	return l, err
}

// KeptLogs lists the kept logs of a job, by slot and age.
func (c *Client) KeptLogs(ctx context.Context, name string) ([]KeptLog, error) {
	return list[KeptLog](ctx, c, jobPath(name)+"/logs", nil, "logs")
}
