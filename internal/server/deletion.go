package server

import (
	"context"
	"encoding/base64"
	"fmt"
	"strings"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/wire"
	"coordd.dev/internal/server/admission"
	"coordd.dev/internal/server/protocol"
)

// maxPreviewed is the maximum number of objects in one preview. It keeps the page token of a deletion below 1 MiB,
// the size limit of a JSON request.
const maxPreviewed = 100_000

// A deletion is the remaining work of a confirmed DeleteObjects. It is encoded in the page token, so that any later
// leader can continue it.
type deletion struct {
	prefix       string
	from         core.Object
	end          string // the name at which the next preview starts; empty if there is none
	fingerprints string // fingerprints of the previewed objects, sorted by object name
}

func (d *deletion) token() string {
	b := d.from.Append(wire.AppendString(nil, d.prefix))
	return base64.RawURLEncoding.EncodeToString(wire.AppendString(wire.AppendString(b, d.end), d.fingerprints))
}

func parseDeletion(token string) (_ deletion, ok bool) {
	data, err := base64.RawURLEncoding.DecodeString(token)
	r := wire.NewDecoder(data)
	d := deletion{r.String(), core.DecodeObject(r), r.String(), r.String()}
	return d, err == nil && r.Close() == nil && len(d.fingerprints) <= maxPreviewed*machine.FingerprintSize
}

// previewDeletion counts the objects that a deletion would remove. A nil fromName means that the caller will not
// request further previews, so objects beyond maxPreviewed are reported as Left.
func (s *usageService) previewDeletion(ctx context.Context, kind core.Kind, prefix string, fromName *string) (*coordv1.DeleteObjectsResponse, error) {
	admission.SetDetail(ctx, "preview")
	d := deletion{prefix: prefix, from: core.Object{Kind: kind, Name: prefix}}
	if fromName != nil {
		d.from.Name = max(prefix, protocol.Clip(*fromName, core.MaxName))
	}
	var fingerprints strings.Builder
	plan := new(coordv1.CleanupProgress)
	err := s.scan(ctx, func() {
		for o := range s.cfg.Replica.View(false).Deletable(d.from, prefix) {
			switch full := plan.GetRemoved() == maxPreviewed; {
			case full && fromName != nil:
				d.end = o.On.Name
				return
			case full || o.Fingerprint == "":
				plan.Left++
			default:
				fingerprints.WriteString(o.Fingerprint)
				if plan.Removed++; plan.GetRemoved() <= machine.PlanExamples {
					plan.Examples = append(plan.Examples, o.On.Name)
				}
			}
		}
	})
	d.fingerprints = fingerprints.String()
	plan.NextPageToken = d.token()
	return &coordv1.DeleteObjectsResponse{Progress: plan, NextName: d.end}, err
}

// continueDeletion deletes previewed objects for about cleanupCallTime.
func (s *usageService) continueDeletion(ctx context.Context, action string, kind core.Kind, prefix, token string) (*coordv1.DeleteObjectsResponse, error) {
	d, ok := parseDeletion(token)
	if !ok || d.from.Kind != kind || d.prefix != prefix {
		return nil, wrongPageToken(action)
	}
	following := map[string]string{} // maps each fingerprint to the rest of d.fingerprints after it
	for rest := d.fingerprints; len(rest) >= machine.FingerprintSize; rest = rest[machine.FingerprintSize:] {
		following[rest[:machine.FingerprintSize]] = rest[machine.FingerprintSize:]
	}
	done := new(coordv1.CleanupProgress)
	defer func() { admission.SetDetail(ctx, fmt.Sprintf("removed=%d left=%d", done.GetRemoved(), done.GetLeft())) }()
	view, began := s.cfg.Replica.View(false), time.Now()
	for {
		step, skipped, more := d.nextStep(view, following)
		done.Left += skipped
		if len(step.Objects) > 0 {
			r, err := s.takeSteps(ctx, action, step)
			if err != nil {
				return nil, err
			}
			done.Removed += r.Removed
			done.Left += r.Left
		}
		if !more {
			break
		}
		if time.Since(began) >= cleanupCallTime {
			done.NextPageToken = d.token()
			break
		}
	}
	return &coordv1.DeleteObjectsResponse{Progress: done}, nil
}

// nextStep returns the command that deletes the next batch of objects, and advances d past them. The skipped result
// is the number of objects that were left out because they do not match the preview.
func (d *deletion) nextStep(view machine.View, following map[string]string) (step *machine.DeleteListed, skipped int64, more bool) {
	step, work := new(machine.DeleteListed), 0.0
	for o := range view.Deletable(d.from, d.prefix) {
		if d.end != "" && o.On.Name >= d.end {
			break
		}
		if d.from = o.On; work >= 1 {
			return step, skipped, true
		}
		work += o.Steps
		if rest, previewed := following[o.Fingerprint]; previewed {
			step.Objects, d.fingerprints = append(step.Objects, o.ListedObject), rest
		} else {
			skipped++
		}
	}
	return step, skipped, false
}
