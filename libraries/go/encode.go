package pbft

import (
	"strconv"
	"strings"
)

// appendDone avoids encoding/json, which would allocate for each write and sort the keys.
func appendDone(line []byte, outcome done) []byte {
	if outcome.tooLarge {
		return append(line, `{"done":{"too_large":true}}`...)
	}
	line = append(line, `{"done":{"results":[`...)
	for i, result := range outcome.results {
		if i > 0 {
			line = append(line, ',')
		}
		line = appendResult(line, result)
	}
	line = append(line, ']')
	if outcome.separate {
		line = append(line, `,"separate_writes":[`...)
		for i, result := range outcome.results {
			if i > 0 {
				line = append(line, ',')
			}
			line = appendWrites(line, result.writes)
		}
		line = append(line, ']')
	} else if len(outcome.writes) > 0 {
		line = appendWrites(append(line, `,"writes":`...), outcome.writes)
	}

	events, timers, errors := list{name: "events"}, list{name: "timers"}, list{name: "errors"}
	for _, effect := range outcome.effects {
		if effect.kind == emitted {
			line = events.beginItem(line, effect.call)
			line = append(appendField(appendField(line, "topic", effect.name), "text", effect.text), '}')
		}
	}
	line = events.end(line)
	for _, effect := range outcome.effects {
		if effect.kind != emitted {
			line = append(appendTimer(timers.beginItem(line, effect.call), effect), '}')
		}
	}
	line = timers.end(line)
	for _, failure := range outcome.failures {
		line = append(appendField(errors.beginItem(line, failure.call), "text", failure.text), '}')
	}
	return append(errors.end(line), `}}`...)
}

// list is a field of a done that is left out if it has no items.
type list struct {
	name     string
	hasItems bool
}

// beginItem opens an object, and gives it the position of its call.
func (l *list) beginItem(line []byte, call int) []byte {
	line = append(line, ',')
	if !l.hasItems {
		line = append(appendString(line, l.name), `:[`...)
		l.hasItems = true
	}
	return strconv.AppendInt(append(line, `{"call":`...), int64(call), 10)
}

func (l *list) end(line []byte) []byte {
	if l.hasItems {
		return append(line, ']')
	}
	return line
}

// appendField appends a field that is not the first of its object.
func appendField(line []byte, name, text string) []byte {
	line = appendString(append(line, ','), name)
	return appendString(append(line, ':'), text)
}

func appendTimer(line []byte, change effect) []byte {
	line = appendField(line, "name", change.name)
	if change.kind == cancelled {
		return append(line, `,"timer":null`...)
	}
	line = strconv.AppendUint(append(line, `,"timer":{"time":`...), change.time, 10)
	return append(appendField(line, "operation", change.text), '}')
}

func appendWrites(line []byte, writes []write) []byte {
	line = append(line, '{')
	for i, write := range writes {
		if i > 0 {
			line = append(line, ',')
		}
		line = appendString(line, write.key)
		line = append(line, ':')
		if write.value.exists {
			line = appendString(line, write.value.text)
		} else {
			line = append(line, "null"...)
		}
	}
	return append(line, '}')
}

func appendResult(line []byte, result result) []byte {
	switch {
	case result.notRead:
		return append(line, "null"...)
	case result.ok:
		line = append(line, `{"ok":`...)
	default:
		line = append(line, `{"refused":`...)
	}
	return append(appendString(line, result.text), '}')
}

// appendString requires valid UTF-8.
func appendString(line []byte, text string) []byte {
	const hex = "0123456789abcdef"
	line = append(line, '"')
	start := 0
	for i := 0; i < len(text); i++ {
		char := text[i]
		// Some readers take these two characters for the end of a line.
		if char == 0xe2 && (strings.HasPrefix(text[i:], "\u2028") || strings.HasPrefix(text[i:], "\u2029")) {
			line = append(line, text[start:i]...)
			line = append(line, '\\', 'u', '2', '0', '2', hex[text[i+2]&15])
			start = i + len("\u2028")
		}
		if char >= ' ' && char != '"' && char != '\\' {
			continue
		}
		line = append(line, text[start:i]...)
		if char < ' ' {
			line = append(line, '\\', 'u', '0', '0', hex[char>>4], hex[char&15])
		} else {
			line = append(line, '\\', char)
		}
		start = i + 1
	}
	line = append(line, text[start:]...)
	return append(line, '"')
}
