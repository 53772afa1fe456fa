use super::*;

fn bean(number: usize) -> ObjectName {
    ObjectName::parse(&format!("a:n={number}")).unwrap()
}

#[test]
fn a_suspect_bean_is_read_by_attribute_until_the_cause_is_found() {
    let mut memory = Unreadable::default();
    let found = bean(1);
    let not_found = bean(2);
    for bean in [&found, &not_found] {
        memory.suspect(bean);
        assert!(memory.is_read_by_attribute(bean));
    }
    memory.refuse(&found, "X");
    assert!(memory.is_read_by_attribute(&found), "there may be more");
    memory.settle(&found);
    memory.settle(&not_found);
    assert!(
        !memory.is_read_by_attribute(&found)
            && !memory.allows(&found, "X")
            && memory.allows(&found, "Y")
    );
    assert!(memory.is_read_by_attribute(&not_found));
    // The bulk read fails again, and this time no further attribute is found to be the cause.
    memory.suspect(&found);
    memory.settle(&found);
    assert!(memory.is_read_by_attribute(&found));
}

#[test]
fn old_entries_expire_one_bean_per_pass() {
    let mut memory = Unreadable::default();
    memory.begin_pass();
    memory.refuse(&bean(1), "X");
    memory.mark_singly(&bean(2));
    for _ in 1..AGE_MAX {
        memory.begin_pass();
        assert_eq!(memory.beans.len(), 2);
    }
    for left in [1, 0] {
        memory.begin_pass();
        assert_eq!(memory.beans.len(), left);
    }
}
