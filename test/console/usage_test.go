//go:build chromium

package console

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"coordd.dev/client"
	"coordd.dev/internal/testenv"
)

// rejectUploads makes two pages of dead letters. The first is binary, and the second as large as it can be.
func (c *cluster) rejectUploads(name string) *client.Chan[string] {
	c.t.Helper()
	uploads := client.NewChan[string](c.dial("resize", "worker-1"), name, 100, client.WithCodec(client.Raw()))
	testenv.Must(c.t, uploads.SetRetryPolicy(c.ctx, client.RetryPolicy{MaxAttempts: 1, DeadLetter: name + "/dead"}))
	contents := []string{strings.Repeat("\x89PNG\x00", 99), strings.Repeat("W", 64<<10), `</pre><b id="planted">`}
	for len(contents) < 52 {
		contents = append(contents, fmt.Sprint("upload ", len(contents)+1))
	}
	for _, content := range contents {
		testenv.Must(c.t, uploads.SendContext(c.ctx, content))
		d, err := uploads.RecvAck(c.ctx)
		testenv.Must(c.t, err)
		testenv.Must(c.t, d.Reject(c.ctx, errors.New("not a JPEG")))
	}
	return uploads
}

func TestUsageAndSingleDeadLetters(t *testing.T) {
	t.Parallel()
	c, b := signedInTab(t)
	const name = "media/uploads"
	uploads := c.rejectUploads(name)
	c.deadLetters("mailbox unavailable")
	c.awaitReplication()
	b.emulate(narrow, light)
	var seen []view
	check := func(name string) string {
		b.wantNoSidewaysScrolling(name)
		b.wantNoPlantedElement()
		path := eval[string](b, `() => location.pathname + location.search`)
		seen = append(seen, view{name: name, path: path})
		return path
	}

	b.visit("/console/")
	b.want("#warnings code", "coordctl purge")
	b.follow("nav a", "Usage")
	b.want("#warnings code", "coordctl purge")
	b.want("#clients .bad", "channel_bytes", "of 80 KiB")
	b.wantCount("script", 0) // so no update reads the state again
	check("usage-warning")
	b.follow("#clients a", programs)
	b.follow("#prefixes a", "media/")
	b.want("h1", "Usage of "+programs)
	b.want("#prefixes dl div", name+"/", "KiB of 2.0 GiB")
	check("usage-prefix")

	for i, says := range []string{"|.PNG..PNG", strings.Repeat("W", 64<<10), "</pre>"} {
		b.visit(objectPath("channel", name))
		b.follow(fmt.Sprintf("#dead-letters tr:nth-child(%d) a.button", i+1), "Send back")
		b.want("#element", says)
		check(fmt.Sprint("letter-", i+1))
	}
	b.follow("#confirm a", "Cancel")
	check("letters")
	if *everyPageDir != "" {
		photographEveryPage(b, seen, *everyPageDir)
	}
	b.follow("#dead .pager a", "Next")
	b.wantCount("#queue", 0)
	b.follow("#dead-letters tr:last-child a.button", "Send back")
	sent := check("last letter")
	b.follow("#confirm button", "Send it back")
	b.want("#result", name)
	c.awaitAudit("RedriveDeadLetter", name)
	if got, _, err := uploads.TryRecvContext(c.ctx); got != "upload 52" || err != nil {
		t.Errorf("received %.20q, %v; want the last upload", got, err)
	}

	c.awaitReplication()
	b.follow("header button", "Sign out")
	b.signIn(c.tokens[reader])
	b.visit("/console/usage?prefix=media/")
	b.want("#prefixes", name+"/")
	b.wantCount("#clients dt, #warnings p", 0)
	b.visit(objectPath("channel", emailQueue))
	b.wantCount("#dead-letters", 0)
	b.visit(objectPath("channel", name))
	b.follow("#dead-letters a.button", "Show")
	b.want("#element", "hidden", "acquire permission")
	b.wantCount("#confirm", 0)
	b.expectFailedRequests()
	for path, want := range map[string]int{
		sent:                                   http.StatusNotFound,
		"/console/letter?name=" + emailQueue:   http.StatusForbidden,
		"/console/usage?principal=" + programs: http.StatusForbidden,
	} {
		if got := b.load(path); got != want {
			t.Errorf("%s has the status %d, want %d", path, got, want)
		}
	}
}
