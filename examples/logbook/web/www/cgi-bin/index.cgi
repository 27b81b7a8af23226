#!/bin/sh
# The logbook's one page. POST appends the request's first line as an entry; GET and POST both answer with all entries.

redis() { timeout 5 redis-cli -e -h "$REDIS_HOST" "$@"; }
respond() {
    printf 'Status: %s\r\nContent-Type: text/plain; charset=utf-8\r\n\r\n%s\n' "$1" "$2"
    exit
}

if [ "$REQUEST_METHOD" = POST ]; then
    entry=$(head -c "${CONTENT_LENGTH:-0}" | head -n 1)
    [ -n "$entry" ] || respond '400 Bad Request' 'the entry is empty'
    reply=$(redis rpush logbook "$(date -u +%FT%TZ) $entry" 2>&1) || respond '503 Service Unavailable' "failed to write to Redis: $reply"
fi
entries=$(redis lrange logbook 0 -1 2>&1) || respond '503 Service Unavailable' "failed to read from Redis: $entries"
respond '200 OK' "Logbook version $VERSION, served by $(hostname)
$entries"
