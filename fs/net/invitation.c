/* Invitations as text. The code is cluster, number and secret in base 64. */
#include "invitation.h"

#include <assert.h>
#include <stdio.h>
#include <string.h>

#include <openssl/evp.h>

#include "fs/store/disk_format.h"

enum { NUMBER_AT = 8, SECRET_AT = 16, CODE_BYTES = SECRET_AT + PEER_KEY_BYTES };

static_assert(CODE_BYTES * 4 == INVITATION_CODE_CHARS * 3, "the code needs no padding");

bool invitation_sign(struct invitation *invitation, const struct peer_key *key)
{
    char identity[64];
    snprintf(identity, sizeof identity, INVITATION_IDENTITY, invitation->number);
    return peer_key_derive(key, identity, invitation->secret);
}

/* A member never sees the cluster's number of an invitation. It is mixed into the secret, so that a
 * typo in it makes the handshake fail. A second call undoes the first. */
static void mix_cluster(char code[CODE_BYTES])
{
    put64(code + SECRET_AT, get64(code + SECRET_AT) ^ get64(code));
}

void invitation_format(const struct invitation *invitation, char ret_text[INVITATION_BYTES])
{
    char code[CODE_BYTES];
    put64(code, invitation->cluster);
    put64(code + NUMBER_AT, invitation->number);
    memcpy(code + SECRET_AT, invitation->secret, PEER_KEY_BYTES);
    mix_cluster(code);
    peer_address_format(&invitation->address, ret_text);
    char *end = stpcpy(ret_text + strlen(ret_text), "/");
    EVP_EncodeBlock((unsigned char *)end, (const unsigned char *)code, sizeof code);
}

bool invitation_parse(const char *text, struct invitation *ret_invitation)
{
    struct invitation invitation;
    char address[PEER_ADDRESS_BYTES];
    char code[CODE_BYTES];
    const size_t len = strcspn(text, "/");
    if (len >= sizeof address || strlen(text + len) != 1 + INVITATION_CODE_CHARS)
        return false;
    snprintf(address, sizeof address, "%.*s", (int)len, text);
    if (peer_address_parse(address, &invitation.address, NULL, 0) != 0 ||
        EVP_DecodeBlock((unsigned char *)code, (const unsigned char *)text + len + 1,
                        INVITATION_CODE_CHARS) != CODE_BYTES)
        return false;
    mix_cluster(code);
    invitation.cluster = get64(code);
    invitation.number = get64(code + NUMBER_AT);
    memcpy(invitation.secret, code + SECRET_AT, PEER_KEY_BYTES);
    if (!invitation.address.port || !invitation.number)
        return false;
    *ret_invitation = invitation;
    return true;
}

void invitation_wipe(char *text)
{
    const size_t chars = PEER_KEY_BYTES * 4 / 3;
    memset(text + strlen(text) - chars, 'x', chars);
}
