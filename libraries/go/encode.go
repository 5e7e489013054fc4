package pbft

import "strings"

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
	if outcome.separate {
		line = append(line, `],"separate_writes":[`...)
		for i, result := range outcome.results {
			if i > 0 {
				line = append(line, ',')
			}
			line = appendWrites(line, result.writes)
		}
		return append(line, `]}}`...)
	}
	if len(outcome.writes) == 0 {
		return append(line, `]}}`...)
	}
	line = append(line, `],"writes":`...)
	return append(appendWrites(line, outcome.writes), `}}`...)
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
