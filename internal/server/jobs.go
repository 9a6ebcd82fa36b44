package server

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/channel"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/server/admission"
	"coordd.dev/internal/server/apierror"
	"coordd.dev/internal/server/protocol"
)

// This file implements the methods of UsageService that list, remove and redrive single elements.

const (
	jobPageBytes = 512 << 10 // the last job of a page may exceed it

	elementIDFormat = "%d-%d"       // a channel.ElementID
	cursorFormat    = "%d.%d.%d.%d" // a channel.Cursor
)

func formatElementID(id channel.ElementID) string {
	return fmt.Sprintf(elementIDFormat, id.Channel, id.Send)
}

func parseElementID(text string) (id channel.ElementID, ok bool) {
	_, err := fmt.Sscanf(text, elementIDFormat+"\n", &id.Channel, &id.Send)
	return id, err == nil
}

// ListJobs implements coordv1.UsageServiceServer.
func (s *usageService) ListJobs(ctx context.Context, req *coordv1.ListJobsRequest) (*coordv1.ListJobsResponse, error) {
	action := protocol.CallName("list the jobs of", req.GetName())
	if err := protocol.CheckName(action, req.GetName()); err != nil {
		return nil, err
	}
	size, err := protocol.ParseLimit(action, "page_size", req.GetPageSize(), pageDefault, listMax)
	if err != nil {
		return nil, err
	}
	from, err := parseCursor(action, req)
	if err != nil {
		return nil, err
	}
	view, on := s.currentView(), channel.Named(req.GetName())
	out, bytes := &coordv1.ListJobsResponse{Codec: view.Traits(on).Codec}, 0
	showElements := s.admission.MayAcquire(ctx, on)
	for j := range view.Jobs(on, from) {
		if req.GetState() != coordv1.JobState_JOB_STATE_UNSPECIFIED && j.State != from.State {
			break
		}
		if len(out.Jobs) == size || bytes > jobPageBytes {
			out.NextPageToken = fmt.Sprintf(cursorFormat, j.State, j.Major, j.Minor, j.Index)
			break
		}
		job := jobOf(&j, showElements)
		out.Jobs, bytes = append(out.Jobs, job), bytes+proto.Size(job)
	}
	return out, nil
}

// parseCursor returns the start of the page that a request asks for.
func parseCursor(action string, req *coordv1.ListJobsRequest) (channel.Cursor, error) {
	state := req.GetState()
	if state < 0 || state > coordv1.JobState_JOB_STATE_SET_ASIDE {
		return channel.Cursor{}, apierror.Invalid(action, fmt.Sprintf("state %d is not known to this version", state), "choose another state")
	}
	from := channel.Cursor{State: channel.JobState(state)} // the two enums have the same values
	if req.GetPageToken() == "" {
		return from, nil
	}
	_, err := fmt.Sscanf(req.GetPageToken(), cursorFormat+"\n", &from.State, &from.Major, &from.Minor, &from.Index)
	if err != nil || from.State < channel.Running || from.State > channel.SetAside || state != 0 && from.State != channel.JobState(state) {
		return from, wrongPageToken(action)
	}
	return from, nil
}

func jobOf(j *machine.Job, showElement bool) *coordv1.Job {
	job := &coordv1.Job{
		Id: formatElementID(j.ID), State: coordv1.JobState(j.State), Size: int32(len(j.Value)), Priority: j.Priority,
		Attempts: j.Attempts, Removed: j.Removed, DeadLetter: protocol.EncodeDeadLetter(j.Dead),
	}
	if showElement {
		job.Element = []byte(j.Value)
	}
	if j.Since != 0 {
		job.Age = protocol.Duration(int64(j.Age))
	}
	if j.State == channel.Delayed {
		job.DueIn = protocol.Duration(int64(j.DueIn))
	}
	if j.Worker != nil {
		job.Worker = protocol.EncodeParty(j.Worker)
	}
	return job
}

// RemoveJob implements coordv1.UsageServiceServer.
func (s *usageService) RemoveJob(ctx context.Context, req *coordv1.RemoveJobRequest) (*coordv1.RemoveJobResponse, error) {
	action := protocol.CallName("remove a job from", req.GetName())
	if err := protocol.CheckName(action, req.GetName()); err != nil {
		return nil, err
	}
	id, ok := parseElementID(req.GetId())
	if !ok {
		return nil, apierror.Invalid(action, "id is invalid", "use an id from the list of jobs")
	}
	admission.SetDetail(ctx, "id="+formatElementID(id))
	result, err := s.proposeIdempotent(ctx, action, &machine.RemoveJob{Name: req.GetName(), ID: id})
	if err != nil {
		return nil, err
	}
	state, _ := result.(channel.JobState)
	if state == 0 {
		return nil, apierror.NotFound(action, "the channel has no job with this id; it might have finished, become a dead letter or been removed", "list the jobs again")
	}
	return &coordv1.RemoveJobResponse{State: coordv1.JobState(state)}, nil
}

// ListDeadLetters implements coordv1.UsageServiceServer.
func (s *usageService) ListDeadLetters(ctx context.Context, req *coordv1.ListDeadLettersRequest) (*coordv1.ListDeadLettersResponse, error) {
	action := protocol.CallName("list the dead letters of", req.GetName())
	if err := protocol.CheckName(action, req.GetName()); err != nil {
		return nil, err
	}
	page, err := parsePage(action, "", req.GetOffset(), req.GetLimit(), pageDefault) // this many elements always fit in a message
	if err != nil {
		return nil, err
	}
	out := &coordv1.ListDeadLettersResponse{}
	view, on := s.cfg.Replica.View(false), channel.Named(req.GetName())
	showElements := s.admission.MayAcquire(ctx, channel.Named(view.Traits(on).Policy.DeadLetter))
	for l := range view.Letters(on) {
		if out.Total++; out.Total <= page.Offset || out.Total > page.Offset+page.Limit {
			continue
		}
		letter := &coordv1.DeadLetterContent{Id: formatElementID(l.ID), DeadLetter: protocol.EncodeDeadLetter(&l.DeadLetter)}
		if showElements {
			letter.Element = []byte(l.Value)
		}
		if l.Time != 0 {
			letter.Time = timestamppb.New(time.UnixMilli(l.Time))
		}
		out.Letters = append(out.Letters, letter)
	}
	return out, nil
}

// RedriveDeadLetter implements coordv1.UsageServiceServer.
func (s *usageService) RedriveDeadLetter(ctx context.Context, req *coordv1.RedriveDeadLetterRequest) (*coordv1.RedriveDeadLetterResponse, error) {
	action := protocol.CallName("redrive a dead letter of", req.GetName())
	if err := protocol.CheckName(action, req.GetName()); err != nil {
		return nil, err
	}
	id, ok := parseElementID(req.GetId())
	if !ok {
		return nil, apierror.Invalid(action, "id is invalid", "use an id from ListDeadLetters")
	}
	admission.SetDetail(ctx, "id="+formatElementID(id))
	result, err := s.proposeIdempotent(ctx, action, &machine.RedriveLetter{Name: req.GetName(), ID: id})
	if err != nil {
		return nil, err
	}
	switch result {
	case core.Done:
		return &coordv1.RedriveDeadLetterResponse{}, nil
	case core.NotFound:
		return nil, apierror.NotFound(action, "the dead letter was already redriven, received or moved", "list the dead letters again")
	case core.Busy:
		return nil, apierror.New(coordv1.Reason_REASON_BUSY, action, "the channel is full", "receive some of its elements, then retry", nil)
	case core.Closed:
		return nil, apierror.New(coordv1.Reason_REASON_CLOSED, action, "the channel is closed", "receive the element from the dead-letter channel", nil)
	case core.Mismatch:
		return nil, apierror.New(coordv1.Reason_REASON_MISMATCH, action, "the two channels have different codecs", "receive the element from the dead-letter channel", nil)
	}
	return nil, apierror.Unexpected(action, result)
}
