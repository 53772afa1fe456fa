//! Requests share the memory, take turns, or are refused.

use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::sleep;

use super::*;

const MIB: u64 = 1 << 20;
const TIMEOUT: Duration = Duration::from_secs(60);

fn admit(pool: &Arc<MemoryPool>) -> Option<RequestMemory> {
    pool.admit(Instant::now() + TIMEOUT)
}

/// Runs `count` requests at once, whose responses arrive in 16 pieces. Returns how many of them got their memory.
async fn served(pool: &Arc<MemoryPool>, count: usize, bytes: u64) -> usize {
    let request = || async {
        let memory = admit(pool)?;
        for _ in 0..16 {
            memory.add(bytes / 16).await.ok()?;
            assert!(pool.ledger.lock().used_bytes <= pool.bytes_max);
            sleep(Duration::from_millis(1)).await;
        }
        memory.complete();
        sleep(Duration::from_millis(10)).await;
        Some(())
    };
    join_all((0..count).map(|_| request()))
        .await
        .into_iter()
        .flatten()
        .count()
}

#[tokio::test(start_paused = true)]
async fn requests_that_fit_are_served_whatever_came_before() {
    for earlier_bytes in [0, 28 * MIB, 64 * MIB] {
        for (count, bytes) in [(200, 1024), (100, MIB / 4), (64, MIB), (2, 32 * MIB)] {
            let pool = Arc::new(MemoryPool::new(64 * MIB));
            assert_eq!(served(&pool, 1, earlier_bytes).await, 1);
            assert_eq!(served(&pool, count, bytes).await, count);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn requests_that_do_not_fit_together_take_turns() {
    for bytes in [4 * MIB, 28 * MIB, 60 * MIB] {
        let pool = Arc::new(MemoryPool::new(64 * MIB));
        assert!(served(&pool, 40, bytes).await > 0, "the size is unknown");
        assert_eq!(served(&pool, 40, bytes).await, 40, "{bytes}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_that_hangs_cannot_keep_free_memory_from_others() {
    let pool = Arc::new(MemoryPool::new(64 * MIB));
    served(&pool, 1, 64 * MIB).await;
    let hanging = admit(&pool).unwrap();
    hanging.add(20 * MIB).await.unwrap();
    assert_eq!(served(&pool, 4, 10 * MIB).await, 4);
}

#[tokio::test(start_paused = true)]
async fn a_buffer_counts_until_its_last_reference_is_dropped() {
    let pool = Arc::new(MemoryPool::new(MIB));
    let memory = Arc::new(admit(&pool).unwrap());
    let mut reservation = Reservation::new(&memory);
    reservation.grow(5000).await.unwrap();
    let unsent_part = reservation.attach(vec![0; 3000].into()).slice(1000..);
    drop(memory);
    assert_eq!(pool.ledger.lock().used_bytes, 3000);

    drop(unsent_part);
    assert_eq!(pool.ledger.lock().used_bytes, 0);
}

#[tokio::test(start_paused = true)]
async fn requests_are_refused_while_the_memory_stays_full() {
    let pool = Arc::new(MemoryPool::new(MIB));
    let unsent = admit(&pool).unwrap();
    unsent.add(MIB).await.unwrap();
    unsent.complete();

    let begun = Instant::now();
    let waiting: Vec<_> = (0..WAITING_MAX).map(|_| admit(&pool).unwrap()).collect();
    for result in join_all(waiting.iter().map(|memory| memory.add(1))).await {
        assert!(result.unwrap_err().to_string().contains("--answers-max"));
    }
    assert_eq!(begun.elapsed(), TIMEOUT / 2);
    assert!(waiting[0].lost_to_contention());
    assert!(admit(&pool).is_none());

    drop((unsent, waiting));
    assert_eq!(served(&pool, 1, MIB).await, 1);
}

#[tokio::test(start_paused = true)]
async fn waiting_calls_go_on_when_their_request_becomes_the_largest() {
    let pool = Arc::new(MemoryPool::new(64 * MIB));
    let first = admit(&pool).unwrap();
    let second = admit(&pool).unwrap();
    first.add(27 * MIB).await.unwrap();
    second.add(26 * MIB).await.unwrap();

    let begun = Instant::now();
    let results = join_all([second.add(4 * MIB), second.add(2 * MIB)]).await;
    assert_eq!(results, [Ok(()), Ok(())]);
    assert_eq!(begun.elapsed(), Duration::ZERO);
}
