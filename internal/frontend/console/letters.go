package console

import (
	"context"
	"net/http"

	coordv1 "coordd.dev/api/coord/v1"
)

// This file implements the pages that list dead letters, show one in full, and redrive it.

// lettersKey is the query parameter for the page number of the dead-letter list. The "page" parameter cannot be used,
// because it paginates the list of waiters on the same channel page.
const lettersKey = "letters"

// A letterList is one page of a channel's dead letters.
type letterList struct {
	Rows       []letterRow
	Total      int64
	Pager      *pager
	RedriveURL string // empty if the user may not redrive them
}

type letterRow struct {
	ID, URL      string
	Reason, Time string
	Attempts     int64
	Payload      payload
}

// listLetters returns the requested page of a channel's dead letters. It returns nil if the channel has no dead letters
// that the user may read.
func (c *Console) listLetters(ctx context.Context, v *view, channel *coordv1.GetObjectResponse) (*letterList, error) {
	offset, err := v.offsetOf(lettersKey)
	if err != nil || channel.GetDeadLetters() == 0 {
		return nil, err
	}
	r, err := c.readLetters(ctx, v, offset)
	if err != nil {
		return nil, err
	}
	list := &letterList{Total: r.GetTotal(), Pager: v.newPagerOf(lettersKey, offset, len(r.GetLetters()), r.GetTotal()), RedriveURL: v.redriveURLOf(channel)}
	for _, l := range r.GetLetters() {
		list.Rows = append(list.Rows, v.newLetterRow(l))
	}
	return list, nil
}

func (c *Console) readLetters(ctx context.Context, v *view, offset int32) (*coordv1.ListDeadLettersResponse, error) {
	return coordv1.NewUsageServiceClient(c.cfg.Conn).ListDeadLetters(ctx,
		&coordv1.ListDeadLettersRequest{Name: v.input.Get("name"), Offset: offset, Limit: pageSize, Stale: true})
}

func (v *view) redriveURLOf(channel *coordv1.GetObjectResponse) string {
	d := channel.GetExplanation().GetDescription()
	return v.redriveURL(d.GetName(), d.GetRetryPolicy().GetDeadLetter())
}

func (v *view) newLetterRow(l *coordv1.DeadLetterContent) letterRow {
	row := letterRow{
		ID: rowID("letter", l.GetId()), URL: pageURL("letter", "name", v.input.Get("name"), "id", l.GetId(), lettersKey, v.input.Get(lettersKey)),
		Reason: excerpt(l.GetDeadLetter().GetReason()), Attempts: l.GetDeadLetter().GetAttempts(),
		Time: "unknown", Payload: newPayload(l.GetElement()),
	}
	if l.GetTime() != nil {
		row.Time = l.GetTime().AsTime().Format("Jan 2, 15:04:05")
	}
	return row
}

// A letterPage shows one dead letter in full, and offers to redrive it.
type letterPage struct {
	letterRow
	Channel    link
	MayRedrive bool
}

func (c *Console) loadLetter(ctx context.Context, v *view) error {
	l, err := c.findLetter(ctx, v)
	if err != nil {
		return err
	}
	name := v.input.Get("name")
	channel, err := c.overview.GetObject(ctx, &coordv1.GetObjectRequest{Kind: coordv1.Kind_KIND_CHAN, Name: name})
	if err != nil {
		return err
	}
	page := &letterPage{v.newLetterRow(l), v.objectLink(coordv1.Kind_KIND_CHAN, name), v.redriveURLOf(channel) != ""}
	page.Reason = multiline(l.GetDeadLetter().GetReason())
	v.Content = page
	return nil
}

// findLetter returns the requested dead letter. It searches the page of the list on which the user saw it, and then the
// previous page, in case earlier dead letters have been removed since.
func (c *Console) findLetter(ctx context.Context, v *view) (*coordv1.DeadLetterContent, error) {
	seen, err := v.offsetOf(lettersKey)
	if err != nil {
		return nil, err
	}
	for offset := seen; offset >= max(0, seen-pageSize); offset -= pageSize {
		r, err := c.readLetters(ctx, v, offset)
		if err != nil {
			return nil, err
		}
		for _, l := range r.GetLetters() {
			if l.GetId() == v.input.Get("id") {
				return l, nil
			}
		}
	}
	return nil, &problem{http.StatusNotFound, "Dead letter not found", "It was removed, or its position in the list has changed. Reload the channel's page."}
}

func (c *Console) redriveLetter(ctx context.Context, v *view) error {
	name, id := v.input.Get("name"), v.input.Get("id")
	_, err := coordv1.NewUsageServiceClient(c.cfg.Conn).RedriveDeadLetter(ctx, &coordv1.RedriveDeadLetterRequest{Name: name, Id: id})
	c.logChange(ctx, v, "send a dead letter back", err, "channel", shorten(name), "id", shorten(id))
	if err != nil {
		return err
	}
	v.Title = "The dead letter was sent back"
	v.Content = result{"It was returned to channel " + shorten(name) + ".", link{"Watch the channel", v.objectURL(coordv1.Kind_KIND_CHAN, name)}}
	return nil
}
