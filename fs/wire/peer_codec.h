/*
 * Encodes and decodes Raft messages, using the protobuf messages PeerMessage, Entry and Change of
 * lockfs.proto. These functions do no I/O and allocate nothing.
 */
#ifndef FS_WIRE_PEER_CODEC_H
#define FS_WIRE_PEER_CODEC_H

#include "command.h"
#include "raft/raft.h"

/* The largest size of a message header, which excludes log entries and snapshot data. */
enum { CODEC_PEER_HEADER_BYTES = 288 };
/* The largest size of the header that precedes the data of each log entry. */
enum { CODEC_PEER_ENTRY_BYTES = 32 };

/* Encodes the header of a message and returns its length. The caller appends the log entries or the
 * snapshot data. */
size_t codec_encode_message(const struct raft_message *message,
                            char buffer[CODEC_PEER_HEADER_BYTES]);
/* Encodes the header that precedes the data of a log entry, and returns its length. */
size_t codec_encode_entry(uint64_t term, enum raft_entry_type type, uint32_t bytes,
                          char buffer[CODEC_PEER_ENTRY_BYTES]);

/* A received message. It is large, so the caller reuses one for all messages. */
struct codec_peer_message {
    struct raft_message message;
    /* The log entries of an append message. `data` points into the bytes that were decoded. */
    struct raft_entry entries[RAFT_APPEND_ENTRIES_MAX];
    struct span data[RAFT_APPEND_ENTRIES_MAX];
    struct span chunk; /* the data of a snapshot message */
};

/* Decodes and validates a message. Returns false if it is invalid. */
bool codec_decode_message(struct span bytes, struct codec_peer_message *ret_message);

/* Returns the node id of the sender of a PeerMessage or a SessionMessage, decoding only the header.
 * Returns 0 if the bytes are neither. */
uint64_t codec_sender(struct span bytes);

enum { CODEC_CHANGE_BYTES = 32 };
/* Encodes the data of a log entry that changes Raft's configuration, and returns its length. */
size_t codec_encode_change(const struct raft_change *change, char buffer[CODEC_CHANGE_BYTES]);
bool codec_decode_change(struct span bytes, struct raft_change *ret_change);

#endif
