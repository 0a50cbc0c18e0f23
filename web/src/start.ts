// The views of the page: the first screen, the challenges, and the console, which is #main.
import { Lesson, State } from "./api";

// init adds the views to the page, and shows the one that the URL names.
export function init(): void {}

export function show(state: State): void {}

export function lessons(all: Lesson[]): void {}
