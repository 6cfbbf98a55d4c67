/*
 * Converts join tokens to and from text. A token is a list of addresses followed by a code, which
 * holds the cluster's number, the token's number and the secret in Base64.
 */
#include "join_token.h"

#include <assert.h>
#include <stdio.h>
#include <string.h>
#include <sys/random.h>

#include <openssl/evp.h>

#include "fs/io/store/disk_format.h"

enum { NUMBER_AT = 8, SECRET_AT = 16, CODE_BYTES = SECRET_AT + PEER_KEY_BYTES };

static_assert(CODE_BYTES * 4 == JOIN_TOKEN_CODE_CHARS * 3, "the code needs no padding");

bool join_token_sign(struct join_token *join_token, const struct peer_key *key)
{
    char identity[64];
    snprintf(identity, sizeof identity, JOIN_TOKEN_IDENTITY, join_token->number);
    return peer_key_derive(key, identity, join_token->secret);
}

uint64_t join_token_identity(const unsigned char secret[PEER_KEY_BYTES])
{
    unsigned char hash[EVP_MAX_MD_SIZE];
    return EVP_Digest(secret, PEER_KEY_BYTES, hash, NULL, EVP_sha256(), NULL)
               ? get64((const char *)hash)
               : 0;
}

uint64_t join_token_draw_identity(unsigned char ret_secret[PEER_KEY_BYTES])
{
    return getrandom(ret_secret, PEER_KEY_BYTES, 0) == PEER_KEY_BYTES
               ? join_token_identity(ret_secret)
               : 0;
}

/* XORs the cluster's number into the secret; a second call undoes this. A typo in the cluster's
 * number thus corrupts the secret and fails the handshake. No member would notice the typo
 * otherwise, because the number is never sent. */
static void mix_cluster(char code[CODE_BYTES])
{
    put64(code + SECRET_AT, get64(code + SECRET_AT) ^ get64(code));
}

void join_token_format(const struct join_token *join_token, char ret_text[JOIN_TOKEN_BYTES])
{
    char code[CODE_BYTES];
    put64(code, join_token->cluster);
    put64(code + NUMBER_AT, join_token->number);
    memcpy(code + SECRET_AT, join_token->secret, PEER_KEY_BYTES);
    mix_cluster(code);
    char *end = ret_text;
    for (size_t i = 0; i < join_token->addresses_count; i++) {
        peer_address_format(&join_token->addresses[i], end);
        end = stpcpy(end + strlen(end), i + 1 < join_token->addresses_count ? "," : "/");
    }
    EVP_EncodeBlock((unsigned char *)end, (const unsigned char *)code, sizeof code);
}

bool join_token_parse(const char *text, struct join_token *ret_join_token)
{
    struct join_token join_token = {.addresses_count = 0};
    char address[PEER_ADDRESS_BYTES];
    char code[CODE_BYTES];
    do {
        const size_t len = strcspn(text, ",/");
        snprintf(address, sizeof address, "%.*s", (int)len, text);
        if (len >= sizeof address || !text[len] || !join_token_add_address(&join_token, address))
            return false;
        text += len + 1;
    } while (text[-1] == ',');
    if (strlen(text) != JOIN_TOKEN_CODE_CHARS ||
        EVP_DecodeBlock((unsigned char *)code, (const unsigned char *)text,
                        JOIN_TOKEN_CODE_CHARS) != CODE_BYTES)
        return false;
    mix_cluster(code);
    join_token.cluster = get64(code);
    join_token.number = get64(code + NUMBER_AT);
    memcpy(join_token.secret, code + SECRET_AT, PEER_KEY_BYTES);
    if (!join_token.number)
        return false;
    *ret_join_token = join_token;
    return true;
}

void join_token_wipe(char *text)
{
    const size_t chars = PEER_KEY_BYTES * 4 / 3;
    memset(text + strlen(text) - chars, 'x', chars);
}
