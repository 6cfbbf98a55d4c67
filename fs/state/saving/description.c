/*
 * Turns the member lists of description.h into tables, and uses them to encode and decode snapshot
 * records.
 *
 * A record is a protobuf message with a single field. The field's number says which part of the
 * snapshot it belongs to, and its value is a nested message with one field for each row of that
 * part's list. These records can therefore share a file with the SnapshotRecords of
 * fs/wire/lockfs.proto.
 */
#include "description.h"

#include <assert.h>
#include <string.h>

#include "fs/wire/flat_codec.h"

static const char *const release_words[] = {[RELEASE_CLOSE] = "close", [RELEASE_NEVER] = "never"};
static const char *const fence_words[] = {[false] = "fenced", [true] = "unfenced"};
static const char *const type_words[] = {
    [FILE_PLAIN] = "plain", [FILE_SYMLINK] = "symlink", [FILE_DIRECTORY] = "directory"};

/* NOLINTBEGIN(bugprone-macro-parentheses): the arguments are names of members */
#define ANY             UINT64_MAX
#define COUNT_OF(array) (sizeof(array) / sizeof *(array))
#define LARGEST(member)                                                                            \
    _Generic(((struct saved *)0)->member, bool : 1, default : ANY >> (64 - 8 * SAVED_SIZE(member)))
#define REFERS_TO(slab, how) .slab_offset = offsetof(struct lock_table, slab), .find = how
#define TO_lock              REFERS_TO(locks, lock_table__lock)
#define TO_file              REFERS_TO(files, lock_table__file_by_id)
#define TO_inode             REFERS_TO(inodes, lock_table__inode)
#define TO_dentry            REFERS_TO(dentries, lock_table__dentry_by_id)
#define TO_job               REFERS_TO(jobs, lock_table__job_by_id)

#define ROW(how, member, argument, use)                                                            \
    {.type = SAVED_##how,                                                                          \
     .backup = BACKUP_##use,                                                                       \
     .offset = offsetof(struct saved, member),                                                     \
     .size = SAVED_SIZE(member),                                                                   \
     ROW_##how(member, argument)},
#define ROW_NUMBER(member, most)      .max = (uint64_t)(most) == ANY ? LARGEST(member) : (most)
#define ROW_MODE                      ROW_NUMBER
#define ROW_WORD(member, array)       .max = COUNT_OF(array) - 1, .words = array
#define ROW_CHARGED_USER(member, any) .max = ANY
#define ROW_REFERENCE(member, kind)   .max = ANY, TO_##kind
#define ROW_TEXT(member, any)         .max = SAVED_SIZE(member) - 1
#define ROW_ARRAY(member, any)        .max = SAVED_SIZE(member)
#define ROW_SPAN(member, most)        .max = (most)
#define ROW_GROUP(member, list)                                                                    \
    .max = ANY, .element = {list##_ROWS, list##_ROWS + COUNT_OF(list##_ROWS)}
#define ROW_LIST(member, list)                                                                     \
    ROW_GROUP(member, list), .element_size = SAVED_SIZE(member[0]),                                \
                             .count_offset = offsetof(struct saved, member##_count)
#define ROWS(list) ((const struct saved_field[]){list(ROW)})
#define PART(number, list, last)                                                                   \
    {                                                                                              \
        number, ROWS(list), COUNT_OF(ROWS(list)), offsetof(struct saved, last) + SAVED_SIZE(last)  \
    }
/* NOLINTEND(bugprone-macro-parentheses) */

/* The build fails here if snapshots or backups would lose a setting. */
/* clang-format off */
/* NOLINTBEGIN(bugprone-macro-parentheses): the arguments are names of members */
#define OR_KEEPS(how, member, argument, use) \
    || (offsetof(struct saved, member) == WANTED && BACKUP_##use != BACKUP_NO)
#define CHECK_KEPT(list, member) { \
    enum { WANTED = offsetof(struct saved, member) }; \
    static_assert(0 list(OR_KEEPS), #list " needs a row with KEPT_IF_SET for " #member); }
#define CHECK_LOCK(id, member, ...) CHECK_KEPT(LOCK_FIELDS, lock.member)
#define CHECK_CLUSTER(id, member, ...) CHECK_KEPT(TABLE_FIELDS, table.settings.member)
/* NOLINTEND(bugprone-macro-parentheses) */
__attribute__((unused)) static void check_settings(void)
{
    LOCK_SETTINGS(CHECK_LOCK, SKIP_SETTING)
    CLUSTER_SETTINGS(CHECK_CLUSTER, SKIP_SETTING)
}
/* clang-format on */

static const struct saved_field JOIN_TOKEN_ROWS[] = {JOIN_TOKEN_FIELDS(ROW)};
static const struct saved_field RANGE_ROWS[] = {RANGE_FIELDS(ROW)};
static const struct saved_field TALLY_ROWS[] = {TALLY_FIELDS(ROW)};

static const struct {
    /* The protobuf field number for records of this part. Number 8 is not available, because
     * SnapshotRecord (fs/wire/lockfs.proto) uses it for Raft's configuration. */
    uint32_t number;
    const struct saved_field *rows;
    size_t rows_count;
    size_t used_bytes; /* how much of struct saved this part uses */
} parts[PARTS] = {
    [PART_TABLE] = PART(1, TABLE_FIELDS, table),
    [PART_MEMBERS] = PART(2, MEMBER_FIELDS, member),
    [PART_SESSIONS] = PART(3, SESSION_FIELDS, session),
    [PART_RESULTS] = PART(4, RESULT_FIELDS, result),
    [PART_LOCKS] = PART(5, LOCK_FIELDS, lock),
    [PART_FILES] = PART(6, FILE_FIELDS, file),
    [PART_CLAIMS] = PART(7, CLAIM_FIELDS, claim),
    [PART_WAITERS] = PART(9, CLAIM_FIELDS, claim),
    [PART_DELAYS] = PART(10, DELAY_FIELDS, delay),
    [PART_MANUALS] = PART(11, MANUAL_FIELDS, manual),
    [PART_INODES] = PART(12, INODE_FIELDS, inode),
    [PART_DENTRIES] = PART(13, DENTRY_FIELDS, dentry),
    [PART_HOLDERS] = PART(14, HOLDER_FIELDS, holder),
    [PART_JOBS] = PART(15, JOB_FIELDS, job),
    [PART_RUNS] = PART(16, RUN_FIELDS, run),
    [PART_HISTORY] = PART(17, HISTORY_PAGE_FIELDS, page),
    [PART_END] = PART(18, END_FIELDS, count),
};

static_assert(offsetof(struct lock, id) == 0 && offsetof(struct file, id) == 0 &&
                  offsetof(struct inode, id) == 0 && offsetof(struct dentry, id) == 0 &&
                  offsetof(struct job, id) == 0,
              "a record that others refer to begins with its id");

struct saved_fields saved_fields_of(enum snapshot_part part)
{
    assert(part < PARTS);
    return (struct saved_fields){parts[part].rows, parts[part].rows + parts[part].rows_count};
}

uint32_t saved_count_of(const struct saved_field *field, const char *base)
{
    if (field->type == SAVED_GROUP)
        return 1;
    const uint32_t count = (uint32_t)flat_load(base + field->count_offset, sizeof count);
    assert(count <= field->size / field->element_size);
    return count;
}

void saved_clear(enum snapshot_part part, struct saved *ret_saved)
{
    memset(ret_saved, 0, parts[part].used_bytes);
}

void saved_copy(enum snapshot_part part, const struct saved *saved, bool only_kept, void *record)
{
    const size_t start = offsetof(struct saved, table);
    const struct saved_fields fields = saved_fields_of(part);
    for (const struct saved_field *field = fields.begin; field < fields.end; field++)
        if (field->offset >= start && (field->backup != BACKUP_NO || !only_kept))
            memcpy((char *)record + (field->offset - start), (const char *)saved + field->offset,
                   field->size);
}

/* Encoding. Each function writes at `at`, and returns the end of what it has written. */

static char *put_message(char *at, uint32_t number, const struct lock_table *table,
                         struct saved_fields fields, const char *base);

static char *put_field(char *at, uint32_t number, const struct lock_table *table,
                       const struct saved_field *field, const char *base)
{
    const void *member = base + field->offset;
    const struct span *span = member;
    switch (field->type) {
    case SAVED_CHARGED_USER:
        return flat_put_field(at, number, FLAT_VARINT,
                              charged_user_number(*(const struct charged_user *)member), NULL);
    case SAVED_REFERENCE: {
        const void *slab = (const char *)table + field->slab_offset;
        const uint64_t *id = slab_at(slab, *(const uint32_t *)member);
        return flat_put_field(at, number, FLAT_VARINT, *id, NULL);
    }
    case SAVED_TEXT:
        assert(memchr(member, '\0', field->size));
        return flat_put_field(at, number, FLAT_BYTES, strlen(member), member);
    case SAVED_ARRAY:
        return flat_put_field(at, number, FLAT_BYTES, field->size, member);
    case SAVED_SPAN:
        assert(span->len <= field->max);
        return flat_put_field(at, number, FLAT_BYTES, span->len, span->data);
    case SAVED_GROUP:
    case SAVED_LIST:
        for (size_t i = 0; i < saved_count_of(field, base); i++)
            at = put_message(at, number, table, field->element, base + i * field->element_size);
        return at;
    default:
        return flat_put_field(at, number, FLAT_VARINT, flat_load(member, field->size), NULL);
    }
}

static char *put_message(char *at, uint32_t number, const struct lock_table *table,
                         struct saved_fields fields, const char *base)
{
    char *start = flat_put_varint(at, number << 3 | FLAT_BYTES);
    at = start + 1;
    for (const struct saved_field *field = fields.begin; field < fields.end; field++)
        at = put_field(at, (uint32_t)(field - fields.begin) + 1, table, field, base);
    return flat_put_length(start, (size_t)(at - start) - 1);
}

size_t saved_encode(const struct lock_table *table, enum snapshot_part part,
                    const struct saved *saved, char *buffer)
{
    const char *end =
        put_message(buffer, parts[part].number, table, saved_fields_of(part), (const char *)saved);
    assert(end - buffer <= LIMIT_SNAPSHOT_RECORD_BYTES);
    return (size_t)(end - buffer);
}

/* Decoding. The bytes may be damaged or hostile. */

static bool take_message(const struct flat_field *message, const struct lock_table *table,
                         struct saved_fields fields, char *base);

/* Decodes one field into its member. `elements` counts the elements of the message's group or list
 * that have been read so far. */
static bool take_field(const struct flat_field *from, const struct lock_table *table,
                       const struct saved_field *field, char *base, size_t *elements)
{
    void *member = base + field->offset;
    if (from->wire != (field->type >= SAVED_TEXT ? FLAT_BYTES : FLAT_VARINT) ||
        from->value > field->max)
        return false;
    switch (field->type) {
    case SAVED_CHARGED_USER:
        *(struct charged_user *)member = charged_user_from_number(from->value);
        return true;
    case SAVED_REFERENCE:
        *(uint32_t *)member = field->find(table, from->value);
        return *(uint32_t *)member != 0;
    case SAVED_TEXT:
        lock_table__set_text(member, field->size, (struct span){from->data, from->value});
        return strlen(member) == from->value;
    case SAVED_ARRAY:
        memcpy(member, from->data, from->value);
        return from->value == field->size;
    case SAVED_SPAN:
        *(struct span *)member = (struct span){from->data, from->value};
        return true;
    case SAVED_GROUP:
    case SAVED_LIST:
        return *elements < saved_count_of(field, base) &&
               take_message(from, table, field->element,
                            base + (*elements)++ * field->element_size);
    default:
        flat_store(member, field->size, from->value);
        return true;
    }
}

/* Decodes all fields of a message, skipping those that only later versions know. */
static bool take_message(const struct flat_field *message, const struct lock_table *table,
                         struct saved_fields fields, char *base)
{
    struct flat_field from;
    size_t elements = 0;
    for (const char *at = message->data, *end = at + message->value; at < end;)
        if (!flat_take_field(&at, end, &from) ||
            (from.number <= fields.end - fields.begin &&
             !take_field(&from, table, &fields.begin[from.number - 1], base, &elements)))
            return false;
    return true;
}

bool saved_decode(const struct lock_table *table, struct span bytes, uint32_t *part,
                  struct saved *ret_saved)
{
    const char *at = bytes.data;
    struct flat_field record;
    if (!bytes.len || !flat_take_field(&at, bytes.data + bytes.len, &record) ||
        record.wire != FLAT_BYTES || at != bytes.data + bytes.len)
        return false;
    while (*part < PARTS && parts[*part].number != record.number)
        ++*part;
    if (*part == PARTS)
        return false;
    saved_clear(*part, ret_saved);
    return take_message(&record, table, saved_fields_of(*part), (char *)ret_saved);
}
