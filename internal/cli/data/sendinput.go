package data

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"regexp"
	"sync"

	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/core"
	"coordd.dev/internal/platform/input"
)

// readAhead is the number of blocks, each up to 64 KiB, that are read while earlier lines are being sent.
const readAhead = 16

func (s *sender) sendLines(ctx context.Context) error {
	var reading sync.WaitGroup
	defer reading.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	blocks := make(chan []byte, readAhead)
	var readErr error
	reading.Go(func() {
		defer close(blocks)
		readErr = readBlocks(ctx, s.ReadStdin(ctx), blocks)
	})
	warned := map[string]bool{}
	for block := range blocks {
		lines := appendLines(nil, block)
		for i := len(blocks); i > 0 && len(lines) < maxChunk; i-- {
			lines = appendLines(lines, <-blocks)
		}
		if err := s.sendValidLines(ctx, lines, warned); err != nil {
			return err
		}
	}
	switch {
	case errors.Is(readErr, bufio.ErrTooLong):
		return &app.Failure{Action: s.action, Reason: fmt.Sprintf("line %d exceeds 64 KiB", s.position()), Code: app.ExitRefused}
	case readErr != nil:
		return &app.Failure{Action: s.action, Reason: "read stdin: " + readErr.Error(), Code: app.ExitFailed}
	}
	return nil
}

// readBlocks decodes r and delivers the complete lines of each read as one block.
func readBlocks(ctx context.Context, r io.Reader, blocks chan<- []byte) error {
	const longestLine = core.MaxElement + len("\r\n")
	in := bufio.NewScanner(input.NewReader(r))
	in.Buffer(make([]byte, longestLine), longestLine)
	in.Split(func(data []byte, atEOF bool) (int, []byte, error) {
		n := bytes.LastIndexByte(data, '\n') + 1
		if atEOF && in.Err() == nil { // after an error, the last line might be incomplete
			n = len(data)
		}
		if n == 0 {
			return 0, nil, nil
		}
		return n, data[:n], nil
	})
	for in.Scan() {
		select {
		case blocks <- bytes.Clone(in.Bytes()):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return in.Err()
}

// appendLines appends the lines of a block, without their line endings.
func appendLines(lines [][]byte, block []byte) [][]byte {
	for line := range bytes.Lines(block) {
		lines = append(lines, bytes.TrimSuffix(bytes.TrimSuffix(line, []byte("\n")), []byte("\r")))
	}
	return lines
}

// sendValidLines sends the lines up to the first invalid one. It skips blank lines if the codec cannot decode them,
// and prints each kind of warning once.
func (s *sender) sendValidLines(ctx context.Context, lines [][]byte, warned map[string]bool) error {
	if s.position() == 1 && isUTF16(lines[0]) {
		return &app.Failure{
			Action: s.action, Reason: "line 1 looks like UTF-16 without a byte order mark",
			Hint: "save it as UTF-8, or send binary data with --raw", Code: app.ExitRefused,
		}
	}
	first, unsent := s.position(), 0
	for i, line := range lines {
		treatment := "sent as they are"
		if encodingProblem(s.codec, line) != "" {
			if err := s.sendValues(ctx, lines[unsent:i]); err != nil {
				return err
			}
			if len(bytes.TrimSpace(line)) > 0 {
				return s.checkValue(fmt.Sprintf("line %d", first+i), line, jsonLinesHint)
			}
			treatment, unsent = "skipped", i+1
			s.skipped++
		}
		if warning := lineWarning(line); warning != "" && !warned[warning] {
			warned[warning] = true
			s.progress.End()
			fmt.Fprintf(s.Log(), "coordctl: %s: line %d %s; such lines are %s\n", s.action, first+i, warning, treatment)
		}
	}
	return s.sendValues(ctx, lines[unsent:])
}

// lineWarning describes suspicious whitespace in line, or returns "" if there is none. The whitespace may be
// intentional, so it is not an error.
func lineWarning(line []byte) string {
	switch visible := bytes.TrimRight(line, " \t"); {
	case len(visible) == 0:
		return "is blank"
	case bytes.ContainsRune(line, '\r'):
		return "contains a carriage return without a line feed"
	case len(visible) < len(line):
		return "has trailing whitespace"
	}
	return ""
}

// isUTF16 reports whether every other byte of a line is NUL, and the rest is printable ASCII.
func isUTF16(line []byte) bool {
	return regexp.MustCompile(`^(([ -~]\x00){2,}|(\x00[ -~]){2,}\x00?)(\r\x00|\r)?$`).Match(line)
}

func (s *sender) sendRaw(ctx context.Context) error {
	switch value, err := io.ReadAll(io.LimitReader(s.ReadStdin(ctx), core.MaxElement+1)); {
	case err != nil:
		return &app.Failure{Action: s.action, Reason: "read stdin: " + err.Error(), Code: app.ExitFailed}
	case len(value) > core.MaxElement:
		return &app.Failure{Action: s.action, Reason: "the input exceeds 64 KiB", Hint: "store it elsewhere and send a reference instead", Code: app.ExitRefused}
	default:
		if err := s.checkValue("the input", value, "to send several values, use jq -c and --lines"); err != nil {
			return err
		}
		return s.sendOne(ctx, value)
	}
}
