/* Raft messages as bytes: PeerMessage, Entry and Change of lockfs.proto. Pure. */
#ifndef FS_WIRE_PEER_CODEC_H
#define FS_WIRE_PEER_CODEC_H

#include "command.h"
#include "raft/raft.h"

/* The largest size of a message without the data of its entries and the bytes of its snapshot. */
enum { CODEC_PEER_HEADER_BYTES = 288 };
/* The largest size of what precedes the data of an entry. */
enum { CODEC_PEER_ENTRY_BYTES = 32 };

/* Encodes the head of a message and returns its length. The caller adds the entries of an append,
 * or the bytes of a snapshot. */
size_t codec_encode_message(const struct raft_message *message,
                            char buffer[CODEC_PEER_HEADER_BYTES]);
/* Encodes what precedes the data of an entry, and returns its length. */
size_t codec_encode_entry(uint64_t term, enum raft_entry_type type, uint32_t bytes,
                          char buffer[CODEC_PEER_ENTRY_BYTES]);

/* A received message. It is large, so the caller reuses one for all messages. */
struct codec_peer_message {
    struct raft_message message;
    /* The entries of an append. `data` points into the decoded bytes. */
    struct raft_entry entries[RAFT_APPEND_ENTRIES_MAX];
    struct span data[RAFT_APPEND_ENTRIES_MAX];
    struct span chunk; /* of a snapshot */
};

/* Decodes and checks a message. False if the bytes are not a valid one. */
bool codec_decode_message(struct span bytes, struct codec_peer_message *ret_message);

/* The sender of a PeerMessage or a SessionMessage, without decoding the rest; 0 if the bytes are
 * neither. */
uint64_t codec_sender(struct span bytes);

enum { CODEC_CHANGE_BYTES = 32 };
/* The data of an entry that changes the configuration. Returns its length. */
size_t codec_encode_change(const struct raft_change *change, char buffer[CODEC_CHANGE_BYTES]);
bool codec_decode_change(struct span bytes, struct raft_change *ret_change);

#endif
